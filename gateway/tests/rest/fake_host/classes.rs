//! The classes of the fake host: deployments, canaries, rollbacks and configuration.

use bytes::Bytes;
use oprc_types::catalog::{Canary, Class, ConfigEntry, ConfigValue, EncryptedSecret, Method};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, Digest};
use oprc_types::wire::{
    CallInterval, ClassDeployment, ClassStatistics, ConfigRead, Deployed, DurationCount, LogLine,
    LogPage, LogStream, MethodStatistics, Revision, Rollback,
};
use oprc_types::wit_types::WitType;

use super::host::FakeHost;

impl FakeHost {
    /// Changes a class in the catalog, and returns it.
    fn change(&self, name: &str, change: impl FnOnce(&mut Class)) -> Result<Class, Problem> {
        let changed = {
            let mut view = self.view.lock().unwrap();
            view.revision += 1;
            let class = view.class(name).cloned();
            let mut class = class.ok_or_else(|| Problem::new(Code::NotFound, "no such class"))?;
            change(&mut class);
            view.classes.put(class.clone().into());
            class
        };
        self.announce();
        Ok(changed)
    }

    pub(super) fn put_canary(
        &self,
        deploy: &ClassDeployment,
        share: u32,
    ) -> Result<Deployed, Problem> {
        let class = self.change(&deploy.class, |class| {
            let version = class.version + 1;
            let digest = deploy.digest.clone();
            let settings = deploy.settings.clone();
            let variant = Class {
                version,
                digest,
                settings,
                canary: None,
                ..class.clone()
            };
            class.canary = Some(Box::new(Canary {
                percent: share,
                class: variant,
            }));
        })?;
        let class = class.canary.unwrap().class;
        let revision = self.view().revision;
        Ok(Deployed {
            class,
            revision,
            canary_percent: share,
            ..Deployed::default()
        })
    }

    pub(super) fn promote(&self, name: &str) -> Result<Deployed, Problem> {
        if self
            .view()
            .class(name)
            .is_some_and(|class| class.canary.is_none())
        {
            return Err(Problem::new(Code::Conflict, "no canary"));
        }
        let class = self.change(name, |class| *class = class.canary.take().unwrap().class)?;
        Ok(Deployed {
            class,
            revision: self.view().revision,
            ..Deployed::default()
        })
    }

    pub(super) fn remove_class(&self, name: &str) -> Result<Revision, Problem> {
        let revision = {
            let mut view = self.view.lock().unwrap();
            if view.classes.remove(name).is_none() {
                return Err(Problem::new(Code::NotFound, "no such class"));
            }
            view.revision += 1;
            view.revision
        };
        self.announce();
        Ok(Revision { revision })
    }

    /// Deploys an earlier version again.
    pub(super) fn roll_back(&self, request: &Rollback) -> Result<Deployed, Problem> {
        let not_found = || Problem::new(Code::NotFound, "no such version");
        let history = self.history.lock().unwrap().clone();
        let earlier = match request.version {
            None => history.iter().rev().nth(1).cloned(),
            Some(version) => history
                .iter()
                .find(|class| class.version == version)
                .cloned(),
        };
        let earlier = earlier
            .filter(|class| class.name == request.classes[0])
            .ok_or_else(not_found)?;
        let deployed = self.put_class(
            &request.classes[0],
            Digest::from_bytes(&earlier.digest)?,
            earlier.settings,
        );
        self.announce();
        Ok(deployed)
    }

    /// The class as a deployment would make it, without the method `reset`.
    pub(crate) fn preview(&self, deploy: &ClassDeployment) -> Class {
        let mut class = self
            .view()
            .class(&deploy.class)
            .cloned()
            .unwrap_or_default();
        class.name.clone_from(&deploy.class);
        class.version += 1;
        class.settings = deploy.settings.clone();
        class.methods.retain(|method| method.name != "reset");
        class
    }

    pub(crate) fn put_class(
        &self,
        name: &str,
        digest: Digest,
        settings: oprc_types::catalog::ClassSettings,
    ) -> Deployed {
        let mut view = self.view.lock().unwrap();
        let known = view.class(name).cloned();
        if let Some(class) = &known
            && class.digest == digest.as_bytes()[..]
            && class.settings == settings
        {
            let class = class.clone();
            return Deployed {
                class,
                unchanged: true,
                revision: view.revision,
                ..Deployed::default()
            };
        }
        view.revision += 1;
        let class = Class {
            id: ClassId(1),
            name: name.into(),
            grid: "default".into(),
            revision: view.revision,
            version: known.map_or(1, |class| class.version + 1),
            digest: Bytes::copy_from_slice(digest.as_bytes()),
            settings,
            methods: vec![
                Method::from_wit(
                    "increment",
                    &[("by".into(), WitType::U64)],
                    Some(&WitType::U64),
                ),
                Method::from_wit("reset", &[], None),
            ],
            generic: false,
            serves_http: false,
            doc: String::new(),
            state: None,
            deployed_at_ms: 1_700_000_000_000,
            canary: None,
            schedule_starts_ms: Vec::new(),
            lifetime_since_ms: 0,
            standby_indexes: Vec::new(),
        };
        view.classes.put(class.clone().into());
        self.history.lock().unwrap().push(class.clone());
        Deployed {
            class,
            revision: view.revision,
            ..Deployed::default()
        }
    }
}

/// Three calls of one method.
pub(super) fn statistics() -> ClassStatistics {
    let durations = vec![DurationCount {
        up_to_ns: 1_000_000,
        count: 3,
    }];
    let interval = CallInterval {
        start_ms: 300_000,
        durations,
        errors: Vec::new(),
    };
    let method = MethodStatistics {
        method: "increment".to_owned(),
        intervals: vec![interval],
    };
    ClassStatistics {
        methods: vec![method],
        storage: None,
    }
}

/// A line that a call has printed.
pub(super) fn log_page(class: &str, invocation: String) -> LogPage {
    let text = format!("printed by {class}");
    let line = LogLine {
        text,
        invocation,
        stream: LogStream::Stderr as i32,
        ..LogLine::default()
    };
    LogPage {
        items: vec![line],
        read_up_to: 1,
        gap: false,
    }
}

/// A value from the manifest, and a secret.
pub(super) fn config() -> ConfigRead {
    let entry = |name: &str, value, changed_at_ms| ConfigEntry {
        name: name.into(),
        value: Some(value),
        changed_at_ms,
    };
    let secret = EncryptedSecret {
        key_id: 0xab,
        ..EncryptedSecret::default()
    };
    let value = entry("CURRENCY", ConfigValue::Text("EUR".into()), 0);
    ConfigRead {
        items: vec![entry("API_KEY", ConfigValue::Secret(secret), 5), value],
    }
}
