package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/place"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	s3Region   = "us-east-1" // Servers without regions accept this one.
	s3PartSize = 16 << 20    // held in memory while it is sent
)

// bucket is a Storage in a bucket of an S3-compatible server.
type bucket struct {
	client *minio.Client
	name   string
	prefix string          // empty, or with a slash at the end
	role   *awsrole.Source // nil with static keys
}

// openS3 signs requests with the role's credentials, or with the static keys if role is nil.
func openS3(m machine.Machine, p place.Place, keys Credentials, role *awsrole.Source) (Storage, error) {
	transport, err := minio.DefaultTransport(p.TLS)
	if err != nil {
		return nil, fmt.Errorf("create the S3 client for %s: %w", p.Host, err)
	}
	if !m.IsReal() { // The real machine keeps the timeouts of minio-go's dialer, and the proxy of the environment.
		transport.DialContext = m.Dial
		transport.Proxy = nil
	}
	// There is no chain of providers, which would query the cloud's metadata service without being told to.
	creds := credentials.NewStaticV4(keys.AccessKey, keys.SecretKey, "")
	if role != nil {
		creds = credentials.New(role)
	}
	client, err := minio.New(p.Host, &minio.Options{
		Creds: creds, Secure: p.TLS, Region: regionOf(p), Transport: transport, MaxRetries: 1, // Repo does the retries.
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", place.ErrInvalid, err)
	}
	// By default minio-go replaces an AWS host by its dual-stack name, which the private DNS of a VPC endpoint may not cover.
	client.SetS3EnableDualstack(strings.Contains(p.Host, "dualstack."))
	return &bucket{client: client, name: p.Bucket, prefix: p.Prefix, role: role}, nil
}

// regionOf returns the region that requests are signed for. For an AWS host, minio-go also derives the endpoint from it.
func regionOf(p place.Place) string {
	return cmp.Or(p.Region, s3utils.GetRegionFromURL(url.URL{Host: strings.ToLower(p.Host)}), s3Region)
}

// Put uploads the object. The server shows it once it is complete.
func (b *bucket) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	_, err := b.client.PutObject(ctx, b.name, b.prefix+name, contextReader{ctx, r}, size, minio.PutObjectOptions{
		ContentType: "application/octet-stream", PartSize: s3PartSize,
		SendContentMd5:       true,                // a bucket with object locks refuses an upload without a checksum
		DisableContentSha256: true,                // the signature covers that checksum, and not every server decodes signed chunks
		Progress:             uploadProgress{ctx}, // r is read a whole part ahead of the network
	})
	return b.addAdvice(err)
}

// uploadProgress is read by minio-go for every block that it sends, and resets the stall timer.
type uploadProgress struct{ ctx context.Context }

func (u uploadProgress) Read(b []byte) (int, error) {
	if progressed, ok := u.ctx.Value(progressKey{}).(func()); ok {
		progressed()
	}
	return len(b), nil
}

func (b *bucket) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	body, _, _, err := minio.Core{Client: b.client}.GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
	switch minio.ToErrorResponse(err).Code {
	case minio.NoSuchKey:
		return nil, fmt.Errorf("%w: %s", ErrNotFound, name)
	case "InvalidObjectState":
		return nil, permanentError{fmt.Errorf("%s: %w", name, ErrColdStorage)}
	}
	return body, b.addAdvice(err)
}

// List asks for the objects, a thousand at a time.
func (b *bucket) List(ctx context.Context, prefix string, each func(Object)) error {
	for o := range b.client.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true}) {
		if o.Err != nil {
			return b.addAdvice(o.Err)
		}
		each(Object{Name: strings.TrimPrefix(o.Key, b.prefix), Size: o.Size, Put: o.LastModified, Class: o.StorageClass})
	}
	return ctx.Err()
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.addAdvice(b.client.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{}))
}

// cleanUploads aborts unfinished multipart uploads. If the credentials don't allow listing uploads, it leaves them to
// the bucket's lifecycle rules.
func (b *bucket) cleanUploads(ctx context.Context, before time.Time, own func(string) bool) error {
	core := minio.Core{Client: b.client}
	for page := (minio.ListMultipartUploadsResult{IsTruncated: true}); page.IsTruncated; {
		var err error
		page, err = core.ListMultipartUploads(ctx, b.name, b.prefix, page.NextKeyMarker, page.NextUploadIDMarker, "", 1000)
		if code := minio.ToErrorResponse(err).Code; code == minio.AccessDenied || code == minio.NotImplemented || code == minio.NoSuchUpload {
			return nil
		} else if err != nil {
			return b.addAdvice(err)
		}
		for _, u := range page.Uploads {
			if !u.Initiated.Before(before) || !own(strings.TrimPrefix(u.Key, b.prefix)) {
				continue
			}
			if err := core.AbortMultipartUpload(ctx, b.name, u.Key, u.UploadID); err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
				return b.addAdvice(err)
			}
		}
	}
	return nil
}

// addAdvice adds advice to the errors that only an operator can fix. If the server has refused a role's credentials, the next
// request asks for new ones.
func (b *bucket) addAdvice(err error) error {
	if err == nil {
		return nil
	}
	if failure, ok := errors.AsType[*awsrole.Error](err); ok && !failure.Transient {
		return permanentError{fmt.Errorf("bucket %s: %w", b.name, err)}
	}
	switch minio.ToErrorResponse(err).Code {
	case minio.AccessDenied, "InvalidAccessKeyId", "SignatureDoesNotMatch":
		if b.role == nil {
			return permanentError{fmt.Errorf("bucket %s: %w: check backup-access-key and backup-secret-key, or backup-credentials, in the configuration of this node", b.name, err)}
		}
		b.role.RenewNext()
		return permanentError{fmt.Errorf("bucket %s: %w: check the permissions of this node's %s role", b.name, err, b.role.Kind())}
	case "ExpiredToken", "InvalidToken", "TokenRefreshRequired":
		if b.role != nil {
			b.role.Discard()
			return fmt.Errorf("bucket %s: %w: check the source of this node's %s role, and this machine's clock", b.name, err, b.role.Kind())
		}
	case "AuthorizationHeaderMalformed", "PermanentRedirect":
		return permanentError{fmt.Errorf("bucket %s: %w: add the bucket's region to the destination, as in ?region=eu-central-1", b.name, err)}
	case minio.NoSuchBucket:
		return permanentError{fmt.Errorf("bucket %s: %w: create the bucket first", b.name, err)}
	}
	return fmt.Errorf("bucket %s: %w", b.name, err)
}
