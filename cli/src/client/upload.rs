//! The body of a deployment, sent in chunks to show the progress.

use std::collections::VecDeque;
use std::convert::Infallible;

use bytes::Bytes;
use futures::stream;
use indicatif::ProgressBar;
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE};
use reqwest::{Body, RequestBuilder};

const CHUNK_BYTES: usize = 64 * 1024;

/// The body of a deployment.
pub(crate) struct Upload {
    content_type: String,
    parts: VecDeque<Bytes>,
    progress: ProgressBar,
}

impl Upload {
    /// The manifest and the components, each with its file name, as `multipart/form-data`
    /// (RFC 7578).
    pub(crate) fn new(
        manifest: Option<&str>,
        components: Vec<(String, Bytes)>,
        progress: ProgressBar,
    ) -> Self {
        let (content_type, parts) = multipart(manifest, components);
        let upload = Self {
            content_type,
            parts,
            progress,
        };
        upload.progress.set_length(upload.size() as u64);
        upload
    }

    fn size(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    /// Adds the body and its headers to a request.
    pub(crate) fn attach_to(&self, request: RequestBuilder) -> RequestBuilder {
        let request = request
            .header(CONTENT_TYPE, self.content_type.as_str())
            .header(CONTENT_LENGTH, self.size().to_string());
        let unsent = (self.parts.clone(), self.progress.clone());
        let chunks = stream::unfold(unsent, |(mut parts, progress)| async move {
            let chunk = next_chunk(&mut parts)?;
            progress.inc(chunk.len() as u64);
            if parts.iter().all(Bytes::is_empty) {
                progress.set_message("waiting for the server, which compiles the component");
            }
            Some((Ok::<_, Infallible>(chunk), (parts, progress)))
        });
        request.body(Body::wrap_stream(chunks))
    }
}

fn next_chunk(parts: &mut VecDeque<Bytes>) -> Option<Bytes> {
    loop {
        let part = parts.front_mut()?;
        if part.is_empty() {
            parts.pop_front();
        } else {
            return Some(part.split_to(part.len().min(CHUNK_BYTES)));
        }
    }
}

fn multipart(
    manifest: Option<&str>,
    components: Vec<(String, Bytes)>,
) -> (String, VecDeque<Bytes>) {
    // random, so that it occurs in no part
    let boundary = format!("oprc-{:032x}", rand::random::<u128>());
    let head = |names: &str, media_type: &str| {
        format!(
            "--{boundary}\r\nContent-Disposition: form-data; {names}\r\nContent-Type: {media_type}\r\n\r\n"
        )
    };

    let mut parts = VecDeque::new();
    if let Some(manifest) = manifest {
        let head = head("name=\"manifest\"", "application/toml");
        parts.push_back(format!("{head}{manifest}\r\n").into());
    }
    for (file, component) in components {
        let file = file.replace('"', "\\\"");
        let names = format!("name=\"component\"; filename=\"{file}\"");
        let head = head(&names, "application/wasm");
        parts.extend([head.into(), component, "\r\n".into()]);
    }
    parts.push_back(format!("--{boundary}--\r\n").into());
    (format!("multipart/form-data; boundary={boundary}"), parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(parts: &VecDeque<Bytes>) -> String {
        parts
            .iter()
            .map(|part| String::from_utf8_lossy(part).into_owned())
            .collect()
    }

    #[test]
    fn multipart_body_has_both_parts() {
        let (content_type, parts) =
            multipart(Some("[class]"), vec![("a.wasm".into(), "WASM".into())]);
        let boundary = content_type.trim_start_matches("multipart/form-data; boundary=");
        let expected = "--oprc-part\r\nContent-Disposition: form-data; name=\"manifest\"\r\nContent-Type: \
                        application/toml\r\n\r\n[class]\r\n--oprc-part\r\nContent-Disposition: form-data; \
                        name=\"component\"; filename=\"a.wasm\"\r\n\
                        Content-Type: application/wasm\r\n\r\nWASM\r\n--oprc-part--\r\n";
        assert_eq!(text(&parts), expected.replace("oprc-part", boundary));
    }

    #[test]
    fn boundary_does_not_occur_in_a_part() {
        let (first, _) = multipart(Some(""), Vec::new());
        let hostile = first.clone() + &"-".repeat(100);
        let (second, _) = multipart(Some(&hostile), Vec::new());
        assert!(second != first && second.len() == first.len(), "{second}");
    }

    #[test]
    fn chunks_are_bounded_and_complete() {
        let whole: Vec<u8> = (0..CHUNK_BYTES * 2 + 5).map(|n| n as u8).collect();
        let mut parts = VecDeque::from([
            Bytes::new(),
            Bytes::from(whole.clone()),
            Bytes::from_static(b"end"),
        ]);
        let mut sizes = Vec::new();
        let mut sent = Vec::new();
        while let Some(chunk) = next_chunk(&mut parts) {
            sizes.push(chunk.len());
            sent.extend_from_slice(&chunk);
        }
        assert_eq!(sizes, [CHUNK_BYTES, CHUNK_BYTES, 5, 3]);
        assert_eq!(sent, [&whole[..], b"end"].concat());
    }
}
