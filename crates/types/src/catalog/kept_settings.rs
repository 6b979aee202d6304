//! The settings that an upload without a manifest keeps: those of the last manifest.
//!
//! The marks of a component and the limits of the deploying key are not among them. Otherwise a
//! method would stay public after its source has lost the mark.

use super::class_access::ClassAccess;
use super::settings::{ClassSettings, ManifestLists};

impl ClassSettings {
    /// Records the lists of the manifest, before the marks of a component are added to them.
    pub(super) fn remember_manifest(&mut self) {
        self.manifest_lists = Some(Box::new(ManifestLists {
            readonly: self.readonly.clone(),
            atomic: self.atomic.clone(),
            tasks: self.tasks.clone(),
            workflows: self.workflows.clone(),
            public_methods: self.public_methods.clone(),
            public_functions: self.public_functions.clone(),
            public_options: self.public_options.clone(),
            private_methods: self.private_methods.clone(),
        }));
    }

    /// Returns these settings as their manifest has given them.
    #[must_use]
    pub fn of_manifest(&self) -> Self {
        let mut settings = self.clone();
        settings.has_authorize = false;
        settings.component_interfaces.clear();
        for index in &mut settings.indexes {
            index.rules.clear();
        }

        let access = settings.access.take().map(|access| ClassAccess {
            reach: None,
            ..access
        });
        settings.access = access.filter(ClassAccess::has_rules);

        let Some(lists) = settings.manifest_lists.take() else {
            return settings;
        };
        Self {
            readonly: lists.readonly,
            atomic: lists.atomic,
            tasks: lists.tasks,
            workflows: lists.workflows,
            public_methods: lists.public_methods,
            public_functions: lists.public_functions,
            public_options: lists.public_options,
            private_methods: lists.private_methods,
            ..settings
        }
    }
}
