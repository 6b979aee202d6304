//! Checks the calls that a manifest asks for, by its schedules and WebSockets, against the methods
//! of the component.

use oprc_types::catalog::ClassSettings;
use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::MIB;
use oprc_types::wire::PayloadForm;

use super::component::LoadedComponent;
use crate::error::invalid;
use crate::exports::{ComponentInterface, names};
use crate::instance::arguments_bytes_max;
use crate::value::ArgumentMemory;

/// Memory for all arguments in a manifest together. A deployment decodes them without a permit.
const MANIFEST_ARGUMENTS_BYTES_MAX: usize = 8 * MIB;

impl LoadedComponent {
    /// Checks that the component has the methods that the settings of a class call, and that they
    /// accept the arguments.
    ///
    /// # Errors
    /// `invalid-component` for a missing method, `invalid` for wrong arguments, `payload-too-large`
    /// for large ones.
    pub fn check_calls(&self, class: &ClassName, settings: &ClassSettings) -> Result<(), Problem> {
        let interface = self.exports.interface(class, settings.exports.as_ref())?;
        let ComponentInterface::Typed(methods) = interface else {
            return Ok(());
        };
        let bytes_max = arguments_bytes_max(&settings.limits);
        let mut memory = ArgumentMemory::new(bytes_max.min(MANIFEST_ARGUMENTS_BYTES_MAX));
        let mut check = |setting: &str, method: &str, arguments: &str| -> Result<(), Problem> {
            let export = methods.get(method).ok_or_else(|| {
                invalid(format!(
                    "{setting} calls `{method}`, but the component has no such method"
                ))
                .hint(format!("its methods: {}", names(methods)))
            })?;
            let decoded = export.signature.decode_arguments(
                arguments.as_bytes(),
                PayloadForm::Json,
                &mut memory,
            );
            decoded.map(drop).map_err(|mut problem| {
                problem.detail = format!("{setting}: {}", problem.detail);
                if problem.kind() == Code::PayloadTooLarge {
                    return problem.hint("give the schedules of the class smaller arguments");
                }
                problem
            })
        };
        let schedules = settings.schedules.iter();
        for schedule in schedules.filter(|it| !settings.is_external(&it.method)) {
            let setting = format!("schedule {}", schedule.name);
            check(&setting, &schedule.method, &schedule.arguments)?;
        }
        let Some(socket) = &settings.socket else {
            return Ok(());
        };
        for (setting, method) in [("on_connect", &socket.connect), ("on_close", &socket.close)] {
            if let Some(method) = method {
                check(setting, method, r#"{"connection":""}"#)?;
            }
        }
        let Some(message) = &socket.message else {
            return Ok(());
        };
        // a method can accept texts, bytes, or both
        check("on_message", message, r#"{"connection":"","text":""}"#).or_else(|error| {
            check("on_message", message, r#"{"connection":"","bytes":""}"#).map_err(|_| error)
        })
    }
}
