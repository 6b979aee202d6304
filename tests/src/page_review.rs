//! Checks what a page of the console looks like: on a desktop and a phone, in light and dark.
//! axe-core checks its accessibility. If `OPRC_TEST_SCREENSHOTS` names a folder, pictures of the
//! page are saved there.

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use serde_json::json;

use crate::WebPage;
use crate::files::tool_dir;
use crate::requirements::require;

/// A screen. Sizes are in CSS pixels.
#[derive(Clone, Copy)]
struct Screen {
    name: &'static str,
    width: u64,
    height: u64,
    scheme: &'static str,
}

const DESKTOP: Screen = Screen {
    name: "desktop",
    width: 1200,
    height: 750,
    scheme: "light",
};
const PHONE: Screen = Screen {
    name: "phone",
    width: 360,
    height: 740,
    scheme: "light",
};

impl Screen {
    const fn dark(self) -> Self {
        Self {
            scheme: "dark",
            ..self
        }
    }

    fn emulate(self, page: &mut WebPage) {
        let size = json!({ "width": self.width, "height": self.height, "deviceScaleFactor": 1, "mobile": false });
        page.call("Emulation.setDeviceMetricsOverride", &size);
        // during an animation, contrasts would depend on the time
        let features = json!([
            { "name": "prefers-color-scheme", "value": self.scheme },
            { "name": "prefers-reduced-motion", "value": "reduce" },
        ]);
        page.call(
            "Emulation.setEmulatedMedia",
            &json!({ "features": features }),
        );
    }
}

/// A script whose value is a list of the defects of the page. It opens all collapsed parts
/// meanwhile.
const FIND_DEFECTS: &str = "(async () => {
    const collapsed = [...document.querySelectorAll('details:not([open])')].map((part) => [part, part.name]);
    for (const [part] of collapsed) Object.assign(part, { name: '', open: true });
    const defects = [];
    const root = document.documentElement;
    if (root.scrollWidth > root.clientWidth) defects.push(`the page is ${root.scrollWidth} pixels wide`);
    const isDark = Number(getComputedStyle(root).backgroundColor.match(/\\d+/)) < 128;
    if (isDark !== matchMedia('(prefers-color-scheme: dark)').matches) defects.push('the colour scheme is ignored');
    const options = { preload: false, resultTypes: ['violations'], rules: { 'target-size': { enabled: true } } };
    for (const { id, nodes } of (await window.axe?.run(options))?.violations ?? []) {
        defects.push(...nodes.map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`));
    }
    for (const [part, name] of collapsed) Object.assign(part, { open: false, name });
    return defects;
})()";

/// The source of axe-core, from the folder where `scripts/setup --all` installs it.
static AXE: LazyLock<Option<String>> = LazyLock::new(|| {
    fs::read_to_string(tool_dir("axe")?.join("node_modules/axe-core/axe.min.js")).ok()
});

/// Checks the page as it is now. `name` is for messages and for the files of the pictures.
///
/// # Panics
/// If the page is wider than the screen, ignores the colour scheme, or violates a rule of axe. Also
/// if axe is missing where all tests must run (`CI`).
pub async fn review_page(page: &mut WebPage, name: &str) {
    page.see_no("[aria-busy]", "").await;
    if let Some(folder) = env::var_os("OPRC_TEST_SCREENSHOTS") {
        save_pictures(page, Path::new(&folder), name);
    }
    load_axe(page);
    // The colours do not depend on the width, so two screens cover both widths and both schemes.
    for screen in [PHONE.dark(), DESKTOP] {
        screen.emulate(page);
        let mut defects = page.evaluate(FIND_DEFECTS);
        if defects != json!([]) {
            // axe can misjudge an element that the page replaces meanwhile; a real defect stays
            defects = page.evaluate(FIND_DEFECTS);
        }
        assert!(
            defects == json!([]),
            "{name} on a {} {}: {defects:#}",
            screen.scheme,
            screen.name
        );
    }
}

fn load_axe(page: &mut WebPage) {
    let source = require("axe-core", AXE.as_ref());
    if page.evaluate("'axe' in window") == false {
        assert_eq!(
            page.evaluate(&format!("{source}\n;'axe' in window")),
            true,
            "axe is loaded"
        );
    }
}

/// Saves a picture of the whole page for each screen.
fn save_pictures(page: &mut WebPage, folder: &Path, name: &str) {
    fs::create_dir_all(folder).expect("the folder for the pictures can be created");
    for screen in [DESKTOP, DESKTOP.dark(), PHONE, PHONE.dark()] {
        screen.emulate(page);
        let height = page.evaluate("document.documentElement.scrollHeight");
        Screen {
            height: height.as_u64().expect("a height is a number"),
            ..screen
        }
        .emulate(page);
        let file = folder.join(format!("{name}.{}-{}.png", screen.name, screen.scheme));
        fs::write(file, page.capture()).expect("the picture can be saved");
    }
}
