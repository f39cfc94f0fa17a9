//! Reads the tables of the secrets file that hold the cluster's identity: `[pki]`, `[rotation]` and `[retired]`.

use std::collections::BTreeMap;

use time::{Duration, OffsetDateTime};

use super::passwords::RESTORE_FILE;
use super::rotation::{Retired, Rotation};
use model::identity::Part;
use model::pki::chain::{self, CHAIN_REMEDY};
use model::pki::renew::CA_REMEDY;
use model::pki::{self, Flaw, KeyPairPem, Pair};
use model::role::types::{Certificate, Certificates, Secret, read_password};
use model::text::input::{Section, Unquoted};

const CERTIFICATE_REMEDY: &str = "specify the certificate here, and its private key in the matching `_key` entry; if the certificate \
     is lost, restore the file from a backup: a running cluster accepts only its own keys";
const CA_WARNING_PERIOD: Duration = Duration::days(90);

/// How expired credentials are treated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expired {
    Refused,
    /// Each is reported as a warning.
    Warned,
    /// An expired token is accepted: the caller replaces or checks it.
    Token,
    /// The caller needs neither the token nor the admin certificate. An expired CA is a warning.
    All,
}

pub(super) struct Pki {
    pub ca: Pair,
    pub front_proxy_ca: Pair,
    pub etcd_ca: Pair,
    pub service_account: KeyPairPem,
    pub admin: Pair,
    pub issuers: Vec<Certificate>,
    pub rotation: Option<Rotation>,
    pub retired: Retired,
}

struct Reader {
    now: OffsetDateTime,
    expired: Expired,
    issuers: Vec<Certificate>,
}

pub(super) fn read(root: &mut Section<'_, '_>, now: OffsetDateTime, expired: Expired) -> Option<Pki> {
    let mut reader = Reader { now, expired, issuers: Vec::new() };
    let rotation = root.section("rotation").map(|section| reader.rotation(section));
    let retired = root.section("retired").map(read_retired).unwrap_or_default();
    let mut s = root.required_section("pki", RESTORE_FILE)?;
    let [ca, front_proxy_ca, etcd_ca] = Part::CAS.map(|part| {
        let pair = reader.authority(&mut s, part)?;
        reader.check_dates(&s, part, &pair);
        Some(pair)
    });
    let certificate = s.required_secret("admin", CERTIFICATE_REMEDY);
    let admin = certificate.zip(s.required_secret("admin_key", RESTORE_FILE));
    let admin = admin.map(|(certificate, key)| Pair { certificate, key });
    if let Some((ca, admin)) = ca.as_ref().zip(admin.as_ref()).filter(|_| expired != Expired::All) {
        let other = rotation.iter().flatten().find_map(|it| it.cas.get(&Part::Ca));
        for flaw in pki::check_client(admin, &ca.certificate.with(other.map(|it| &it.certificate)), now) {
            reader.report(&s, "admin", flaw, "run `kindling secrets renew` to issue a new admin certificate");
        }
    }
    let service_account = service_account(&mut s);
    s.finish();
    Some(Pki {
        ca: ca?,
        front_proxy_ca: front_proxy_ca?,
        etcd_ca: etcd_ca?,
        service_account: service_account?,
        admin: admin?,
        issuers: reader.issuers,
        rotation: rotation.map_or(Some(None), |it| it.map(Some))?,
        retired,
    })
}

impl Reader {
    fn report(&self, s: &Section<'_, '_>, name: &str, flaw: Flaw, remedy: &str) {
        let key = if flaw.is_of_key() { format!("{name}_key") } else { name.to_owned() };
        if flaw.is_of_date() && matches!(self.expired, Expired::Warned | Expired::All) {
            s.warning(&key, flaw.message(), remedy);
        } else {
            s.error(&key, flaw.message(), remedy);
        }
    }

    fn authority(&mut self, s: &mut Section<'_, '_>, part: Part) -> Option<Pair> {
        let [name, key] = part.keys();
        let certificates: Option<Certificates> = s.required_secret(name, CERTIFICATE_REMEDY);
        let key = s.required_secret(key, RESTORE_FILE);
        let split =
            chain::split(&certificates?).inspect_err(|error| s.error(name, error.to_string(), CHAIN_REMEDY));
        let (certificate, issuers) = split.ok()?;
        self.issuers.extend(issuers);
        let pair = Pair { certificate, key: key? };
        let flaws = pki::check_authority(&pair, self.now).into_iter().filter(|flaw| !flaw.is_of_date());
        flaws.for_each(|flaw| self.report(s, name, flaw, RESTORE_FILE));
        Some(pair)
    }

    fn check_dates(&self, s: &Section<'_, '_>, part: Part, pair: &Pair) {
        let name = part.keys()[0];
        let left = pki::end_of(&pair.certificate).map_or(Duration::ZERO, |end| end - self.now);
        match pki::check_authority(pair, self.now).into_iter().find(|flaw| flaw.is_of_date()) {
            Some(flaw) => {
                self.report(s, name, flaw, &format!("check this workstation's clock. If it is right, {CA_REMEDY}"));
            }
            None if left < CA_WARNING_PERIOD => s.warning(
                name,
                format!(
                    "the CA certificate expires in {} days, which invalidates every certificate that it signed",
                    left.whole_days()
                ),
                CA_REMEDY,
            ),
            None => {}
        }
    }

    fn rotation(&mut self, mut s: Section<'_, '_>) -> Option<Rotation> {
        let (phase, is_reverted) = (s.required("phase", RESTORE_FILE), s.required("reverted", RESTORE_FILE));
        let mut cas = BTreeMap::new();
        for part in Part::CAS {
            if s.has(part.keys()[0]) {
                cas.extend(self.authority(&mut s, part).map(|pair| (part, pair)));
            }
        }
        let service_account = s.has("sa_public").then(|| service_account(&mut s)).flatten();
        let node_api =
            s.has("node_api_key").then(|| read_password(&mut s, "node_api_key", 64..=64, RESTORE_FILE));
        s.finish();
        Some(Rotation {
            phase: phase?,
            is_reverted: is_reverted?,
            cas,
            service_account,
            node_api: node_api.flatten(),
        })
    }
}

fn service_account(s: &mut Section<'_, '_>) -> Option<KeyPairPem> {
    let (public, key) =
        (s.required_secret("sa_public", RESTORE_FILE), s.required_secret("sa_key", RESTORE_FILE));
    let pair = KeyPairPem { public: public?, key: key? };
    match pki::check_key_pair(&pair) {
        Some(Flaw::WrongKey) => {
            s.error("sa_key", "the private key does not match `pki.sa_public`", RESTORE_FILE)
        }
        Some(flaw) => s.error("sa_key", flaw.message(), RESTORE_FILE),
        None if !pki::is_rsa_or_ecdsa(&pair.key) => {
            s.error("sa_key", "unsupported key type: kubeadm accepts only RSA and ECDSA keys", RESTORE_FILE);
        }
        None => {}
    }
    Some(pair)
}

/// Accepts any element, so that the parser's error cannot quote one.
#[derive(serde::Deserialize)]
struct List(Vec<toml::Value>);

impl Unquoted for List {
    const KIND: &'static str = "array";
}

fn read_retired(mut s: Section<'_, '_>) -> Retired {
    let [fingerprints, keys] = ["fingerprints", "node_api_keys"].map(|key| {
        let list = s.required_secret(key, RESTORE_FILE).map_or(Vec::new(), |List(list)| list);
        if !list.iter().all(toml::Value::is_str) {
            s.error(key, "is not a list of strings", RESTORE_FILE);
        }
        Vec::from_iter(list.iter().filter_map(toml::Value::as_str).map(str::to_owned))
    });
    s.finish();
    Retired {
        fingerprints: fingerprints.into_iter().collect(),
        node_api_keys: keys.into_iter().map(Secret::new).collect(),
    }
}
