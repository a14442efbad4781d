// Package place parses backup destinations. The admin API uses the package to validate a destination, and data nodes
// use it to open the destination.
package place

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/atolldb/atoll/internal/access/secrettext"
)

// ErrInvalid is returned for a string that is not a valid backup destination.
var ErrInvalid = errors.New("not a backup destination")

// atInPrefix matches a URL that has a valid host and bucket, so that a later @ belongs to the prefix and not to credentials.
var atInPrefix = regexp.MustCompile(`^[^/]+//([^/:?#]+/[\w.-]+|[^/?#]+[\d\]]/[a-z0-9._-]{3,})/`)

// Place is a backup destination: a directory or an S3 bucket.
type Place struct {
	Dir    string // An absolute path, or empty for a bucket.
	Host   string // The S3-compatible server, with an optional port.
	TLS    bool
	Region string // empty: the server's default
	Bucket string
	Prefix string // The prefix of object names. It is empty or ends with a slash.
}

// Parse reads an absolute path, s3://HOST[:PORT]/BUCKET[/PREFIX], or the same with s3+http for a server without TLS.
// The query may have region=NAME. Errors wrap ErrInvalid, and never quote a part of the text that may be secret.
func Parse(text string) (p Place, err error) {
	if strings.HasPrefix(text, "/") {
		return Place{Dir: text}, nil
	}
	refuse := func(why string) (Place, error) {
		return Place{}, fmt.Errorf("%w: %s: give an absolute path, or s3://HOST/BUCKET/PREFIX", ErrInvalid, why)
	}
	u, err := url.Parse(text)
	switch {
	case err != nil:
		return refuse("it is not a URL")
	case u.Scheme != "s3" && u.Scheme != "s3+http":
		return refuse(fmt.Sprintf("the URL scheme %q is not supported", u.Scheme))
	case u.User != nil, secrettext.HasStrayAt(text) && !atInPrefix.MatchString(text):
		return refuse("credentials belong in each node's configuration, not in the URL")
	case u.Host == "":
		return refuse("it has no host")
	}
	for key := range u.Query() {
		if key != "region" {
			return refuse(fmt.Sprintf("it has the parameter %q, and only region is allowed", key))
		}
	}
	p = Place{Host: u.Host, TLS: u.Scheme == "s3", Region: u.Query().Get("region")}
	if p.Bucket, p.Prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/"); p.Bucket == "" {
		return refuse("it has no bucket")
	}
	if p.Prefix != "" {
		p.Prefix += "/"
	}
	return p, nil
}
