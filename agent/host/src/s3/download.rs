//! Lists and downloads the objects of an S3 bucket.

use std::io::Read;

use rusty_s3::S3Action;
use rusty_s3::actions::ListObjectsV2;

use super::{REQUEST_TIMEOUT, Store, read_response};
use crate::error::StepError;
use model::role::S3;

/// The limit on the pages of a list, each of which has up to 1,000 objects.
const MAX_PAGES: usize = 1000;
const MAX_PAGE_BYTES: u64 = 4 << 20;
const REMEDY: &str = "check [snapshots.s3] in the cluster file. If its key may only write, set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY to a key that may list and read the bucket";

pub struct Reader(Store);

impl Reader {
    /// `session_token` belongs to a temporary access key.
    pub fn new(bucket: &S3, session_token: Option<String>) -> Result<Self, StepError> {
        let mut store = Store::new(bucket)?;
        if let Some(token) = session_token {
            store.key = rusty_s3::Credentials::new_with_token(store.key.key(), store.key.secret(), token);
        }
        Ok(Self(store))
    }

    /// Returns the names of the objects that start with `prefix`.
    pub fn list(&self, prefix: &str) -> Result<Vec<String>, StepError> {
        let invalid = |why: String| StepError::transient(format!("cannot list the S3 bucket: {why}"), REMEDY);
        let (mut names, mut token) = (Vec::new(), None::<String>);
        for _ in 0..MAX_PAGES {
            let mut action = self.0.bucket.list_objects_v2(Some(&self.0.key));
            action.with_prefix(prefix);
            token.take().into_iter().for_each(|token| action.with_continuation_token(token));
            let text = std::io::read_to_string(self.get(action)?.take(MAX_PAGE_BYTES))
                .map_err(|error| invalid(error.kind().to_string()))?;
            let page = ListObjectsV2::parse_response(&text).map_err(|error| invalid(error.to_string()))?;
            // The list is URL-encoded. The slash is the only character in a snapshot's name that a server may encode.
            names.extend(page.contents.into_iter().map(|object| object.key.replace("%2F", "/")));
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(names);
            }
        }
        Err(invalid(format!("the list has more than {MAX_PAGES} pages")))
    }

    pub fn open(&self, name: &str) -> Result<impl Read + use<>, StepError> {
        self.get(self.0.bucket.get_object(Some(&self.0.key), name))
    }

    fn get<'a>(&self, action: impl S3Action<'a>) -> Result<reqwest::blocking::Response, StepError> {
        match self.0.client.get(action.sign(REQUEST_TIMEOUT)).send() {
            Ok(response) if response.status().is_success() => Ok(response),
            failed => {
                let url = self.0.bucket.base_url().as_str();
                if let Some(error) =
                    failed.as_ref().err().and_then(|it| crate::route::failure_of_route(url, it))
                {
                    return Err(error);
                }
                let cause = read_response(failed, "").err().map(|failure| failure.error.cause);
                Err(StepError::transient(cause.unwrap_or_default(), REMEDY))
            }
        }
    }
}
