//! Multipart uploads.

use aws_sdk_s3::{
    primitives::ByteStream,
    types::{CompletedMultipartUpload, CompletedPart},
};
use zot_bucket::{MultipartCompletion, MultipartUpload, ResendableBody};
use zot_ports::{Error, Result};

use super::{
    S3Bucket, S3ObjectOptions,
    failure::{NO_SUCH_UPLOAD, failed},
    is, length, sdk_body,
};

impl S3Bucket {
    pub(super) async fn create_upload(&self, key: String) -> Result<MultipartUpload> {
        let S3ObjectOptions { encryption, key_id, class, acl } = self.storing.clone();
        let request = self.client.create_multipart_upload().bucket(&self.name).key(&key);
        let request = request
            .set_server_side_encryption(encryption)
            .set_ssekms_key_id(key_id)
            .set_storage_class(class)
            .set_acl(acl);
        let act = || format!("begin multipart upload of {key}");
        let created = request.send().await.map_err(|error| self.write_failed(act(), error))?;
        let id = created
            .upload_id
            .ok_or_else(|| Error::remote(act(), "the response has no upload id"))?;
        Ok(MultipartUpload { key, id })
    }

    /// Returns the part's ETag.
    pub(super) async fn send_part(
        &self,
        to: &MultipartUpload,
        index: usize,
        body: ResendableBody,
    ) -> Result<String> {
        let act = || format!("upload part {} of {}", index + 1, to.key);
        let send = |md5| {
            let request = self
                .client
                .upload_part()
                .bucket(&self.name)
                .key(&to.key)
                .upload_id(&to.id)
                .part_number(number(index));
            let request = request.content_length(length(body.len())).set_content_md5(md5);
            request
                .body(ByteStream::new(sdk_body(body.clone())))
                .customize()
                .disable_payload_signing()
                .send()
        };
        let sent = self.checksums.send(&body, send).await.map_err(|error| failed(act(), error))?;
        sent.e_tag.ok_or_else(|| Error::remote(act(), "the response has no ETag"))
    }

    /// S3 refuses if a part has another ETag than the given one.
    pub(super) async fn complete_upload(
        &self,
        to: &MultipartUpload,
        etags: Vec<String>,
    ) -> Result<MultipartCompletion> {
        let part =
            |(index, etag)| CompletedPart::builder().part_number(number(index)).e_tag(etag).build();
        let parts = CompletedMultipartUpload::builder()
            .set_parts(Some(etags.into_iter().enumerate().map(part).collect()))
            .build();
        let request = self
            .client
            .complete_multipart_upload()
            .bucket(&self.name)
            .key(&to.key)
            .upload_id(&to.id)
            .multipart_upload(parts);
        match request.send().await {
            Ok(_) => Ok(MultipartCompletion::Done),
            Err(error) if is(&error, 404, NO_SUCH_UPLOAD) => Ok(MultipartCompletion::Unsure),
            Err(error) => Err(failed(format!("complete multipart upload of {}", to.key), error)),
        }
    }

    pub(super) async fn abort_upload(&self, to: &MultipartUpload) -> Result<()> {
        match self
            .client
            .abort_multipart_upload()
            .bucket(&self.name)
            .key(&to.key)
            .upload_id(&to.id)
            .send()
            .await
        {
            Err(error) if !is(&error, 404, NO_SUCH_UPLOAD) => {
                Err(failed(format!("abort multipart upload of {}", to.key), error))
            }
            _ => Ok(()),
        }
    }
}

/// Converts an index to S3's part number. Part numbers start at 1.
fn number(index: usize) -> i32 {
    i32::try_from(index + 1).unwrap_or(i32::MAX)
}
