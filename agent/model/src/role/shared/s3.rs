//! The bucket to which snapshots of etcd are copied.

#[cfg(feature = "schema")]
use schemars::JsonSchema;
use serde::Serialize;

use super::registries::{CAPITALS, has_capitals, host_of, is_registry_host, path_of, quoted_is};
use super::{Passwords, refuse_secret};
use crate::role::types::{Certificates, Secret};
use crate::text::input::Section;

const REGION: &str = "us-east-1";

/// A bucket on Amazon S3 or an S3-compatible server. Each etcd member uploads its snapshots to CLUSTER/NODE/TIME in
/// the bucket. Kindling never deletes objects; use the bucket's lifecycle rules to expire them.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(JsonSchema))]
#[cfg_attr(feature = "schema", schemars(deny_unknown_fields))]
pub struct S3 {
    /// The server URL, without the bucket name. It must use HTTPS, because a snapshot contains all Secrets.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = r"^https://[^\s/]+/?$"), example = &"https://s3.eu-central-1.amazonaws.com"))]
    pub endpoint: String,
    /// The bucket name.
    #[cfg_attr(feature = "schema", schemars(regex(pattern = r"^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$"), example = &"etcd-snapshots"))]
    pub bucket: String,
    /// The region used to sign requests. Most servers other than Amazon S3 accept any region.
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>", example = &"eu-central-1", extend("x-default" = "the region in an Amazon S3 endpoint; otherwise us-east-1")))]
    pub region: String,
    /// One or more PEM-encoded CA certificates, used to verify the server's certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("x-default" = "the CAs that the image trusts")))]
    pub ca: Option<Certificates>,
    /// The access key ID. Set the secret access key in secrets.toml, as `secret_key` under `[s3]`. The key only needs
    /// permission to write objects.
    #[cfg_attr(feature = "schema", schemars(example = &"AKIAIOSFODNN7EXAMPLE"))]
    pub access_key: String,
    /// The secret access key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<Secret>,
}

impl S3 {
    /// Returns the endpoint's region, if `region` is another one.
    pub fn other_region(&self) -> Option<&str> {
        aws_region(&self.endpoint).filter(|region| *region != self.region)
    }

    pub fn read(mut s: Section<'_, '_>, secrets: Passwords) -> Option<Self> {
        let endpoint: Option<String> =
            s.required("endpoint", "specify the server URL, such as https://s3.eu-central-1.amazonaws.com");
        let bucket: Option<String> = s.required("bucket", "specify the bucket name");
        let region: Option<String> =
            s.optional("region", "specify the bucket's region, such as eu-central-1");
        let ca = s.optional_secret("ca", "paste the PEM-encoded CA certificate between ''' and '''");
        let access_key: Option<String> =
            s.required("access_key", "specify the ID of an access key with write access to the bucket");
        let secret_key = match secrets {
            Passwords::Here => s.required_secret("secret_key", "render the seed again"),
            Passwords::Elsewhere => {
                refuse_secret(&mut s, "secret_key", "[s3] secret_key = \"...\"");
                None
            }
        };
        if let Some(url) = &endpoint {
            check_endpoint(&s, url);
        }
        if bucket.as_ref().is_some_and(|name| !is_bucket(name)) {
            s.error(
                "bucket",
                "is not a valid bucket name",
                "use 3 to 63 lower-case letters, digits, dots and hyphens",
            );
        }
        let is_word =
            |text: &String| !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic() && b != b'/');
        for (key, value) in [("region", &region), ("access_key", &access_key)] {
            if value.as_ref().is_some_and(|text| !is_word(text)) {
                s.error(
                    key,
                    "is empty or contains characters that S3 does not allow",
                    "copy the value from your S3 provider",
                );
            }
        }
        s.finish();
        let of_endpoint = endpoint.as_deref().and_then(aws_region).map(str::to_owned);
        // The role files of earlier releases have us-east-1 if the cluster file has no region.
        let region = match secrets {
            Passwords::Here => of_endpoint.or(region),
            Passwords::Elsewhere => region.or(of_endpoint),
        };
        let region = region.unwrap_or_else(|| REGION.to_owned());
        Some(Self { endpoint: endpoint?, bucket: bucket?, region, ca, access_key: access_key?, secret_key })
    }
}

/// Returns the region in an endpoint of Amazon S3, which rejects a request that is signed for another region.
fn aws_region(endpoint: &str) -> Option<&str> {
    let host = host_of(endpoint).split(':').next()?;
    let labels = host.strip_suffix(".amazonaws.com").or_else(|| host.strip_suffix(".amazonaws.com.cn"))?;
    // Other services, such as a load balancer in front of another S3 server, also have a region in their names.
    let labels = labels.split('.').skip_while(|label| *label != "s3" && !label.starts_with("s3-"));
    labels.map(|label| label.strip_prefix("s3-").unwrap_or(label)).find(|label| {
        let parts = Vec::from_iter(label.split('-'));
        matches!(parts[..], [area, _, .., number] if area.len() == 2 && number.parse::<u8>().is_ok())
    })
}

fn check_endpoint(s: &Section<'_, '_>, url: &str) {
    let remedy = "use https://HOST or https://HOST:PORT; set the bucket name in `bucket`";
    if url.starts_with("http://") {
        s.error(
            "endpoint",
            "must use HTTPS, because a snapshot contains all of the cluster's Secrets",
            remedy,
        );
    } else if has_capitals(url) {
        s.error("endpoint", CAPITALS, remedy);
    } else if !url.starts_with("https://")
        || !is_registry_host(host_of(url))
        || !path_of(url).trim_matches('/').is_empty()
    {
        s.error("endpoint", format!("{} not a valid server URL", quoted_is(url)), remedy);
    }
}

/// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/bucketnamingrules.html>
fn is_bucket(name: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let has_ends =
        name.bytes().next().is_some_and(is_inner) && name.bytes().next_back().is_some_and(is_inner);
    (3..=63).contains(&name.len())
        && has_ends
        && name.bytes().all(|byte| is_inner(byte) || matches!(byte, b'.' | b'-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn region_is_read_from_an_aws_endpoint() {
        for (host, region) in [
            ("s3.eu-central-1.amazonaws.com", Some("eu-central-1")),
            ("s3-us-west-2.amazonaws.com:443/", Some("us-west-2")),
            ("s3-fips.dualstack.us-gov-west-1.amazonaws.com", Some("us-gov-west-1")),
            ("s3.cn-north-1.amazonaws.com.cn", Some("cn-north-1")),
            ("bucket.vpce-1a2b-3c.s3.ap-south-1.vpce.amazonaws.com", Some("ap-south-1")),
            ("s3.amazonaws.com", None),
            ("minio-1.eu-west-1.elb.amazonaws.com", None),
            ("s3.eu-central-1.example.org", None),
        ] {
            assert_eq!(aws_region(&format!("https://{host}")), region, "{host}");
        }
    }
}
