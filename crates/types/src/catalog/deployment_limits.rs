//! Limits what a class may reach to what the key reaches that deploys it.

use super::class::Class;
use super::class_access::ClassAccess;
use super::settings::ClassSettings;
use crate::access::{Action, ClassPattern, ClassPatterns, ClassReach, Scope, Scopes};
use crate::egress::EgressScope;
use crate::error::{Code, Problem};
use crate::id::ClassName;

/// The scope that a key lacks to deploy a class with these settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingScope(pub String);

impl Class {
    /// Checks that this version can reach no more than a key with these scopes. Otherwise the key
    /// could direct code that has more rights than itself.
    ///
    /// # Errors
    /// `denied`, with the missing scope.
    pub fn check_reach(&self, scopes: &Scopes) -> Result<(), Problem> {
        let class = ClassName::parse(&self.name)?;
        self.settings.check_within(scopes, &class).map_err(|MissingScope(scope)| {
            let version = self.version;
            let detail =
                format!("version {version} of class {class} can reach more than the key: missing scope {scope}");
            Problem::new(Code::Denied, detail)
                .hint("deploy the component again, which limits it to what the key can reach")
        })
    }
}

impl ClassSettings {
    /// Checks that a key with these scopes may deploy the class, and limits the class to what the
    /// key can reach. A key that can deploy any class can reach everything.
    ///
    /// # Errors
    /// The missing scope if the settings allow more than the key has.
    pub fn limit_to(&mut self, deployer: &Scopes, class: &ClassName) -> Result<(), MissingScope> {
        let Some(reach) = deployer.class_reach() else {
            return Ok(());
        };
        self.check_allowed(deployer, class, &reach)?;
        let access = self.access.take().unwrap_or_default();
        self.access = Some(ClassAccess {
            reach: Some(reach),
            ..access
        });
        Ok(())
    }

    /// Limits the class to the rights of its `present` version, unless [`Self::limit_to`] has
    /// already limited the class. Returns whether the class has got the limits of `present`.
    ///
    /// A version does not store the network scopes of its key. The class may therefore keep only
    /// the addresses that `present` allows.
    ///
    /// # Errors
    /// The scope for a right that these settings would add.
    pub fn keep_limits_of(
        &mut self,
        present: &Self,
        class: &ClassName,
    ) -> Result<bool, MissingScope> {
        let reach_of = |settings: &Self| settings.access.as_ref()?.reach.clone();
        let (None, Some(reach)) = (reach_of(self), reach_of(present)) else {
            return Ok(false);
        };
        let egress = present.egress_policy().unwrap_or_default();
        let origins = egress.allowed_origins().cloned().map(EgressScope::Origin);
        let networks = egress.allowed_networks().iter().copied();
        let words: Vec<_> = origins
            .chain(networks.map(EgressScope::Network))
            .map(|scope| Scope::Egress(scope).to_string())
            .collect();
        let scopes = Scopes::from_words(words.iter().map(String::as_str));
        self.check_allowed(&scopes, class, &reach)?;
        self.access.get_or_insert_default().reach = Some(reach);
        Ok(true)
    }

    /// Checks that a key with these scopes may restore, promote or configure a version with these
    /// settings, which another key may have deployed.
    ///
    /// # Errors
    /// The missing scope if the version can reach more than the key.
    pub fn check_within(&self, deployer: &Scopes, class: &ClassName) -> Result<(), MissingScope> {
        let Some(reach) = deployer.class_reach() else {
            return Ok(());
        };
        self.check_allowed(deployer, class, &reach)?;
        let Some(own) = self
            .access
            .as_ref()
            .and_then(|access| access.reach.as_ref())
        else {
            return Err(MissingScope(Action::Deploy.as_str().to_owned()));
        };
        let none = ClassPatterns::default();
        let [own_deployable, deployable] =
            [own, &reach].map(|reach| reach.deployable.as_ref().unwrap_or(&none));
        for (action, own, other) in [
            (Action::Call, &own.callable, &reach.callable),
            (Action::Read, &own.readable, &reach.readable),
            (Action::Deploy, own_deployable, deployable),
        ] {
            if let Some(pattern) = own
                .patterns
                .iter()
                .find(|pattern| !is_covered(class, pattern, other))
            {
                return Err(MissingScope(format!("{action}:{pattern}")));
            }
        }
        Ok(())
    }

    /// Checks what the manifest allows against the scopes of the deployer.
    fn check_allowed(
        &self,
        deployer: &Scopes,
        class: &ClassName,
        reach: &ClassReach,
    ) -> Result<(), MissingScope> {
        if self.own_grid.is_some() {
            // partitions of its own cost resources of all hosts
            return Err(MissingScope(Action::Deploy.as_str().to_owned()));
        }
        let is_callable = |name: &str| is_covered(class, name, &reach.callable);
        let is_reachable =
            |name: &str| is_callable(name) || is_covered(class, name, &reach.readable);
        let listed = self
            .access
            .as_ref()
            .and_then(|access| access.classes.as_ref());
        let mut listed = listed.into_iter().flat_map(|classes| &classes.patterns);
        let mut triggered = self.triggers.iter().map(|trigger| &trigger.class);
        let unreachable = listed
            .find(|name| !is_reachable(name))
            .or_else(|| triggered.find(|name| !is_callable(name)));
        if let Some(name) = unreachable {
            return Err(MissingScope(format!("{}:{name}", Action::Call)));
        }
        // settings that do not parse are rejected by the host, and allow nothing
        let egress = self.egress_policy().unwrap_or_default();
        let origin = egress
            .allowed_origins()
            .find(|origin| !deployer.allow_origin(origin));
        let network = egress
            .allowed_networks()
            .iter()
            .find(|network| !deployer.allow_network(**network));
        let missing = match (origin, network) {
            (Some(origin), _) => EgressScope::Origin(origin.clone()),
            (None, Some(network)) => EgressScope::Network(*network),
            (None, None) => return Ok(()),
        };
        Err(MissingScope(Scope::Egress(missing).to_string()))
    }
}

/// Whether all classes that `pattern` matches are among `classes`, or the class itself.
fn is_covered(own: &ClassName, pattern: &str, classes: &ClassPatterns) -> bool {
    let Some(pattern) = ClassPattern::parse(pattern) else {
        return false;
    };
    let mut covering = classes
        .patterns
        .iter()
        .filter_map(|classes| ClassPattern::parse(classes));
    pattern.as_str() == own.as_str() || covering.any(|classes| classes.covers(&pattern))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    fn scopes(words: &[&str]) -> Scopes {
        Scopes::from_words(words.iter().copied())
    }

    fn shop() -> ClassName {
        ClassName::parse("Shop").unwrap()
    }

    /// The settings of the class `Shop` after a key with these scopes has deployed it.
    fn deploy(words: &[&str], manifest: &str) -> Result<ClassSettings, MissingScope> {
        let mut settings = Manifest::parse(manifest).unwrap().settings;
        settings
            .limit_to(&scopes(words), &shop())
            .map(|()| settings)
    }

    #[test]
    fn deployer_of_any_class_sets_no_limits() {
        let manifest = "[class]\ngrid = { partitions = 1, replicas = 1 }\n[class.allow]\nhttp = [\"http://10.0.0.1\"]";
        for words in [&["admin"][..], &["deploy"]] {
            assert_eq!(deploy(words, manifest).unwrap().access, None);
        }
    }

    #[test]
    fn class_reaches_only_what_its_deployer_reaches() {
        let access = deploy(&["deploy:Shop*", "write:Audit"], "")
            .unwrap()
            .access
            .unwrap();
        let reach = access.reach.unwrap();
        assert_eq!((access.classes, reach.callable.patterns.len()), (None, 2));
        assert_eq!(reach.readable.patterns, ["Shop*"]);
    }

    #[test]
    fn manifest_cannot_allow_more_than_the_deployer_has() {
        let allow = |text: &str| format!("[class.allow]\n{text}");
        let trigger = |class: &str| {
            let call = format!("{{ class = \"{class}\", object = \"log\", method = \"record\" }}");
            format!("[[class.trigger]]\non = [\"create\"]\nfield = \"a\"\ncall = {call}")
        };
        let words = &[
            "deploy:Shop*",
            "write:Audit",
            "read:Stock",
            "http:https://*.example.com",
        ];
        for manifest in [
            allow("classes = [\"ShopOrder\", \"Audit\", \"Stock\", \"Shop*\"]"),
            allow("http = [\"https://api.example.com\"]"),
            trigger("Audit"),
        ] {
            assert!(deploy(words, &manifest).is_ok(), "{manifest}");
        }
        for (manifest, missing) in [
            (allow("classes = [\"Kv\"]"), "call:Kv"),
            (allow("classes = [\"*\"]"), "call:*"),
            (
                allow("http = [\"http://localhost:8080\"]"),
                "http:http://localhost:8080",
            ),
            (allow("networks = [\"10.0.0.0/8\"]"), "http:10.0.0.0/8"),
            (allow("tcp = [\"localhost:5432\"]"), "tcp:localhost:5432"),
            (trigger("Kv"), "call:Kv"),
            (trigger("Stock"), "call:Stock"),
            (
                "[class]\ngrid = { partitions = 1, replicas = 1 }".to_owned(),
                "deploy",
            ),
        ] {
            assert_eq!(
                deploy(words, &manifest),
                Err(MissingScope(missing.to_owned()))
            );
        }
    }

    #[test]
    fn rollback_cannot_bring_back_what_the_caller_lacks() {
        let team = scopes(&["deploy:Shop*", "write:Audit"]);
        let check = |deployed: &[&str], manifest: &str| {
            deploy(deployed, manifest)
                .unwrap()
                .check_within(&team, &shop())
                .map_err(|MissingScope(scope)| scope)
        };
        assert_eq!(check(&["deploy:Shop*"], ""), Ok(()));
        assert_eq!(check(&["deploy:Shop"], ""), Ok(()));
        assert_eq!(
            check(&["deploy"], ""),
            Err("deploy".to_owned()),
            "it was not limited"
        );
        assert_eq!(
            check(&["deploy:Shop*", "write:Kv"], ""),
            Err("call:Kv".to_owned())
        );
        assert_eq!(
            check(&["deploy:Shop*", "read:Audit"], ""),
            Err("read:Audit".to_owned())
        );
        let caller = scopes(&["deploy:Shop*", "write:Audit", "read:Audit"]);
        let owner_of_both = deploy(&["deploy:Shop*", "deploy:Audit"], "").unwrap();
        let missing = owner_of_both.check_within(&caller, &shop()).unwrap_err();
        assert_eq!(missing, MissingScope("deploy:Audit".to_owned()));
        let requests = "[class.allow]\nhttp = [\"https://api.example.com\"]";
        assert_eq!(
            check(&["deploy:Shop*", "http"], requests),
            Err("http:https://api.example.com".to_owned())
        );
        let unlimited = deploy(&["deploy"], "").unwrap();
        assert_eq!(
            unlimited.check_within(&scopes(&["deploy"]), &shop()),
            Ok(())
        );
    }
}
