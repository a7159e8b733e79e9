//! `[modules]`: accel-ppp ignores the section of a module that is not loaded, and offers authentication methods in the
//! order of their modules.

use std::collections::BTreeMap;

use super::{OptionConverter, unsupported};
use crate::draft::ValueWithOrigin;
use crate::source::SourceLocation;

/// The modules for authentication methods, with our names for them.
const METHODS: [(&str, &str); 3] =
    [("auth_mschap_v2", "ms-chap-v2"), ("auth_chap_md5", "chap-md5"), ("auth_pap", "pap")];
/// Modules whose function is built into Holdfast.
const BUILT_IN: [&str; 8] =
    ["l2tp", "radius", "chap-secrets", "shaper", "ippool", "ipv6pool", "ipv6_nd", "ipv6_dhcp"];
/// Sections that are not imported unless their module is loaded.
const SECTIONS: [(&str, &str); 5] = [
    ("radius", "radius"),
    ("chap-secrets", "chap-secrets"),
    ("shaper", "shaper"),
    ("ipv6-pool", "ipv6pool"),
    ("pppd-compat", "pppd_compat"),
];

const NO_METHOD: &str = "loads none of auth_pap, auth_chap_md5 and auth_mschap_v2. Holdfast offers all three ([ppp] auth), \
                         and every subscriber must authenticate";

/// The names of the loaded modules, each with its position in the list.
#[derive(Debug, Default)]
pub(super) struct Modules(BTreeMap<String, usize>);

impl Modules {
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Whether both are loaded, in this order.
    pub(super) fn is_before(&self, first: &str, second: &str) -> bool {
        self.has(first) && self.0.get(first) < self.0.get(second)
    }

    /// Records a module as loaded. Returns `false` if it was already loaded.
    fn load(&mut self, name: &str) -> bool {
        let next = self.0.len();
        *self.0.entry(name.to_owned()).or_insert(next) == next
    }
}

impl OptionConverter<'_> {
    /// Reads the module list, writes `[ppp] auth`, and removes the sections whose module is not loaded.
    pub(super) fn modules(&mut self) {
        let mut methods = Vec::new();
        for setting in self.settings.take_all("modules", |_| true) {
            let name = module_name(&setting.name);
            if !self.modules.load(name) || BUILT_IN.contains(&name) {
                continue;
            }
            match METHODS.iter().find(|(module, _)| *module == name) {
                Some((_, method)) => methods.push(ValueWithOrigin::new(*method, setting.origin)),
                None => unsupported::note_module(name, setting.origin.clone(), self.draft),
            }
        }
        if methods.is_empty() {
            self.draft.warn(SourceLocation::default_of("[modules]"), NO_METHOD);
        } else {
            self.draft.section("ppp").list("auth", methods);
        }
        for (section, module) in SECTIONS.into_iter().filter(|(_, module)| !self.modules.has(module)) {
            for setting in self.settings.take_all(section, |_| true) {
                self.draft.leave(
                    setting.origin,
                    format!("was not in use, because [modules] does not load {module}"),
                );
            }
        }
    }
}

/// Returns the module's name. A module may also be given as its library path, such as
/// `/usr/lib/accel-ppp/libradius.so`.
fn module_name(line: &str) -> &str {
    let file = line.rsplit('/').next().unwrap_or(line);
    let library = file.strip_prefix("lib").and_then(|rest| rest.strip_suffix(".so"));
    library.unwrap_or(file)
}
