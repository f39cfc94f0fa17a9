//! Finds the keys that have signed the service account tokens in the pods' volumes. No token leaves this module.

use std::path::{Path, PathBuf};

use host::Host;
use host::api::tokens::signer_of;
use host::error::StepError;
use model::node_api::views::PodTokens;

const PODS: &str = "/var/lib/kubelet/pods";
const PROJECTED: &str = "volumes/kubernetes.io~projected";
/// The file of the token that the ServiceAccount admission plugin adds to a pod.
const TOKEN: &str = "token";
const VOLUME_PREFIX: &str = "kube-api-access-";
const MAX_TOKEN_BYTES: usize = 16 << 10;

pub fn list(host: &dyn Host) -> Result<PodTokens, StepError> {
    let names = |path: &Path| host.list(path).map_err(|error| StepError::file("list", path, &error));
    let mut found = PodTokens::new();
    for uid in names(PODS.as_ref())? {
        let volumes = PathBuf::from_iter([PODS, &uid, PROJECTED]);
        // The kubelet mounts such a volume read-only, so the pod cannot have replaced the file.
        for volume in names(&volumes)?.iter().filter(|it| it.starts_with(VOLUME_PREFIX)) {
            let path = volumes.join(volume).join(TOKEN);
            let token = host.read_start(&path, MAX_TOKEN_BYTES).ok().flatten();
            if let Some(signer) = token.and_then(|it| signer_of(&String::from_utf8(it).ok()?)) {
                found.entry(signer).or_default().insert(uid.clone());
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use host::fake::Fake;

    use super::*;

    #[test]
    fn only_the_key_of_each_automatic_token_is_reported() {
        let host = Fake::default();
        // The header is {"kid":"q80"}.
        let token = "eyJraWQiOiJxODAifQ.claims.signature";
        for (uid, volume, text) in
            [("a", "kube-api-access-1", token), ("b", "own", token), ("c", "kube-api-access-2", "no token")]
        {
            host.put(&format!("{PODS}/{uid}/{PROJECTED}/{volume}/{TOKEN}"), text);
        }
        assert_eq!(list(&host).unwrap(), [("sha256:abcd".to_owned(), ["a".to_owned()].into())].into());
    }
}
