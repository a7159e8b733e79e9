//! Converts accel-ppp's MPPE mode, which depends on `[ppp] ccp`, `[l2tp] mppe`, the RADIUS reply and `[ppp] mppe`, in
//! this order of precedence.

use super::OptionConverter;
use crate::draft::{DraftTable, ValueWithOrigin};
use crate::source::SourceLocation;

const MS_CHAP_V2: &str = "auth_mschap_v2";
const POLICY_ATTRIBUTE: &str = "MS-MPPE-Encryption-Policy";

const NO_CCP: &str = "had no effect, because [ppp] ccp=0 disabled MPPE. Sessions stay unencrypted";
const NO_MS_CHAP: &str =
    "Holdfast needs MS-CHAPv2 for MPPE, but auth_mschap_v2 is not loaded, so sessions are unencrypted";
const MODES: &str =
    "Holdfast supports only stateless MPPE with 128-bit keys and MS-CHAPv2; check that all clients do";
const OFFERED: &str = "accel-ppp used MPPE only if the client asked for it. Holdfast offers MPPE to every client, and \
    encrypted sessions take the slow path; remove mppe from the [[lac]] if no client needs it";
const NOT_OFFERED: &str = "accel-ppp used MPPE if an MS-CHAP client asked for it. Such a client is now unencrypted, or \
    hangs up. If you have any, set mppe = \"optional\" in the [[lac]], which asks every client for MS-CHAPv2 and MPPE";
const REORDERED: &str = "with MPPE, Holdfast offers MS-CHAPv2 first, whatever the order of the auth modules was. \
    A RADIUS server then needs cleartext passwords or NT hashes";
const STRICTER_REQUIRE: &str = "accel-ppp made MPPE optional if the RADIUS reply had Encryption-Allowed, which \
    FreeRADIUS sends by default. Holdfast requires MPPE from every client, and disconnects those that refuse it";
const STRICTER_DENY: &str = "accel-ppp still gave MPPE to a client that asked for it if the RADIUS reply had \
    Encryption-Allowed, which FreeRADIUS sends by default. Holdfast uses MPPE only with Encryption-Required";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MppeMode {
    Deny,
    /// MPPE is used only if the client requests it. Holdfast has no such mode.
    Allow,
    Prefer,
    Require,
}

impl OptionConverter<'_> {
    /// Sets `mppe` in the `[[lac]]` section. If the old file requires MPPE without MS-CHAPv2, which Holdfast
    /// cannot negotiate, returns that line instead.
    pub(super) fn mppe(&mut self, lac: &mut DraftTable) -> Option<SourceLocation> {
        let has_ccp = self.number("ppp", "ccp").is_none_or(|(number, _)| number > 0);
        let [of_l2tp, of_ppp] = ["l2tp", "ppp"].map(|section| self.mode(section));
        if let (Some(_), Some((_, overridden))) = (&of_l2tp, &of_ppp) {
            self.draft.leave(overridden.clone(), "is overridden by [l2tp] mppe");
        }
        let follows_radius = self.modules.has("radius") && has_ccp && of_l2tp.is_none();
        if self.modules.has("radius") && !follows_radius {
            self.ignore_attribute(POLICY_ATTRIBUTE);
        }
        let default = || (MppeMode::Allow, SourceLocation::default_of("[ppp] mppe"));
        let (mode, origin) = of_l2tp.or(of_ppp).unwrap_or_else(default);
        match (mode, has_ccp, self.modules.has(MS_CHAP_V2)) {
            (_, true, true) => self.set_mppe(lac, mode, &origin, follows_radius),
            (MppeMode::Prefer | MppeMode::Require, false, _) => self.draft.warn(origin, NO_CCP),
            (MppeMode::Require, true, false) => return Some(origin),
            (MppeMode::Prefer, true, false) => self.draft.warn(origin, NO_MS_CHAP),
            (MppeMode::Allow, true, false) if self.modules.has("auth_mschap_v1") => {
                self.draft.warn(origin, NO_MS_CHAP)
            }
            (MppeMode::Allow | MppeMode::Deny, ..) => {}
        }
        None
    }

    fn set_mppe(
        &mut self,
        lac: &mut DraftTable,
        mode: MppeMode,
        origin: &SourceLocation,
        follows_radius: bool,
    ) {
        let others = ["auth_pap", "auth_chap_md5"];
        let reorders = others.iter().any(|other| self.modules.is_before(other, MS_CHAP_V2));
        let (value, note) = match mode {
            MppeMode::Deny => (None, follows_radius.then_some(STRICTER_DENY)),
            // Enabling MPPE would put MS-CHAPv2 first for every subscriber. Do not do that for a default that
            // the operator never chose.
            MppeMode::Allow if reorders && origin.is_default() => (None, Some(NOT_OFFERED)),
            MppeMode::Allow => (Some("optional"), Some(OFFERED)),
            MppeMode::Prefer => (Some("optional"), None),
            MppeMode::Require => (Some("required"), follows_radius.then_some(STRICTER_REQUIRE)),
        };
        let mut notes = Vec::from_iter(note);
        if let Some(value) = value {
            let origin = Some(origin.clone()).filter(|origin| !origin.is_default());
            lac.set("mppe", ValueWithOrigin { origin, ..ValueWithOrigin::own(value) });
            notes.push(MODES);
            notes.extend(reorders.then_some(REORDERED));
        }
        for note in notes {
            self.draft.warn(origin.clone(), note);
        }
    }

    fn mode(&mut self, section: &str) -> Option<(MppeMode, SourceLocation)> {
        let setting = self.take(section, "mppe")?;
        let mode = match (setting.text(), section) {
            ("deny", _) => MppeMode::Deny,
            ("allow", _) => MppeMode::Allow,
            ("prefer", _) | ("prefere", "ppp") => MppeMode::Prefer,
            ("require", _) => MppeMode::Require,
            _ => {
                let why = "is left out, as in accel-ppp: it is not deny, allow, prefer or require";
                self.draft.warn(setting.origin, why);
                return None;
            }
        };
        Some((mode, setting.origin))
    }
}
