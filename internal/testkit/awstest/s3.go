package awstest

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/johannesboyne/gofakes3"
)

var authorization = regexp.MustCompile(`^AWS4-HMAC-SHA256 Credential=([^/]+)/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)$`)

// authenticated passes on only the requests that are signed with unexpired credentials of the source.
func (c *Cloud) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, code, message := c.authenticate(r)
		if status == http.StatusOK {
			next.ServeHTTP(w, r)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body) // Otherwise the client may see a reset connection instead of the answer.
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, message)
	})
}

func (c *Cloud) authenticate(r *http.Request) (status int, code, message string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer func() {
		if status != http.StatusOK {
			c.s3Refused++
		}
	}()
	match := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if match == nil {
		return http.StatusForbidden, "AccessDenied", "Access Denied"
	}
	accessKey, scope, headers, signature := match[1], match[2], match[3], match[4]
	issued, ok := c.issued[accessKey]
	switch {
	case !ok:
		return http.StatusForbidden, "InvalidAccessKeyId", "The AWS Access Key Id you provided does not exist in our records."
	case r.Header.Get("X-Amz-Security-Token") != issued.Token:
		return http.StatusBadRequest, "InvalidToken", "The provided token is malformed or otherwise invalid."
	case signature != signatureOf(r, issued.SecretAccessKey, scope, headers):
		return http.StatusForbidden, "SignatureDoesNotMatch", "The request signature does not match."
	case !time.Now().Before(issued.Expiration):
		return http.StatusBadRequest, "ExpiredToken", "The provided token has expired."
	}
	if r.URL.Query().Has("partNumber") {
		c.partKeys = append(c.partKeys, accessKey)
	}
	return http.StatusOK, "", ""
}

// signatureOf computes a request's signature by AWS Signature Version 4.
func signatureOf(r *http.Request, secretKey, scope, signedHeaders string) string {
	canonical := []string{r.Method, r.URL.EscapedPath(), strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")}
	for name := range strings.SplitSeq(signedHeaders, ";") {
		value := r.Header.Get(name)
		if name == "host" {
			value = r.Host
		}
		canonical = append(canonical, name+":"+value)
	}
	canonical = append(canonical, "", signedHeaders, r.Header.Get("X-Amz-Content-Sha256"))
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Amz-Date"), scope, sha256.Sum256([]byte(strings.Join(canonical, "\n"))))
	key := []byte("AWS4" + secretKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return fmt.Sprintf("%x", key)
}

// PartKeys returns the access key of each accepted part of a multipart upload.
func (c *Cloud) PartKeys() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.partKeys)
}

// Refusals returns the number of requests that S3 has refused for their credentials.
func (c *Cloud) Refusals() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.s3Refused
}

// Objects returns the checksums of the bucket's objects, by name.
func (c *Cloud) Objects() map[string]string {
	list, err := c.objects.ListBucket(bucket, nil, gofakes3.ListBucketPage{})
	c.check(err)
	sums := map[string]string{}
	for _, object := range list.Contents {
		sums[object.Key] = object.ETag
	}
	return sums
}
