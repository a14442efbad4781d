package backup

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/minio/minio-go/v7"
)

// lockedBucket returns a repo in a bucket with object locks. With ATOLL_S3=s3+http://HOST:PORT it is a new bucket of that server, which must accept the
// access key "me" with the secret "secret". Otherwise it is gofakes3 behind the rule of Amazon S3: an upload needs Content-MD5 or a checksum.
func lockedBucket(t *testing.T) *Repo {
	if host := os.Getenv("ATOLL_S3"); host != "" {
		r := newRepo(t, host+"/atoll-"+strings.ToLower(rand.Text())+"/atoll", "")
		b := r.Storage.(*bucket)
		must(t, b.client.MakeBucket(t.Context(), b.name, minio.MakeBucketOptions{ObjectLocking: true}))
		must(t, b.client.SetObjectLockConfig(t.Context(), b.name, new(minio.Governance), new(uint(1)), new(minio.Days)))
		t.Cleanup(b.client.CredContext().Client.CloseIdleConnections)
		return r
	}
	s := newServer(t)
	s.fault.Store(new(func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		if req.Method == http.MethodPut && req.Header.Get("Content-Md5") == "" && req.Header.Get("X-Amz-Sdk-Checksum-Algorithm") == "" {
			http.Error(w, "<Error><Code>InvalidRequest</Code><Message>Content-MD5 is required with Object Lock</Message></Error>", http.StatusBadRequest)
			return
		}
		next.ServeHTTP(w, req)
	}))
	return newRepo(t, s.url, "")
}

// In a bucket with object locks, claims, small objects and multipart uploads work, and old backups are pruned.
func TestObjectLocks(t *testing.T) {
	sizetest.MediumOrLong(t)
	r, save := lockedBucket(t), fakeSave(t, 1)
	must(t, r.Claim(t.Context(), "c"))
	run(t, r, 1, save)
	writeFile(t, filepath.Join(save, "pebble/000009.sst"), strings.Repeat("x", s3PartSize+1))
	_, _, err := r.CreateBackup(t.Context(), save, origin, moment(2), new(Progress))
	must(t, err)
	r.Now = later
	_, err = r.Prune(t.Context(), Keep{})
	must(t, err)
	verifyAll(t, r, 1)
}

// A killed process's multipart uploads are aborted once they are old. Foreign uploads stay.
func TestKilledUploads(t *testing.T) {
	r := lockedBucket(t)
	m, _ := run(t, r, 1, fakeSave(t, 1))
	b := r.Storage.(*bucket)
	core, foreign := minio.Core{Client: b.client}, []string{"atoll/tables/movie.mp4", "other/" + m.Files[0].Object}
	for _, key := range append(foreign, b.prefix+m.Files[0].Object) {
		_, err := core.NewMultipartUpload(t.Context(), b.name, key, minio.PutObjectOptions{})
		must(t, err)
	}
	for _, want := range []int{3, 2} {
		_, err := r.Prune(t.Context(), Keep{})
		must(t, err)
		left, err := core.ListMultipartUploads(t.Context(), b.name, "", "", "", "", 100)
		if must(t, err); len(left.Uploads) != want || want == 2 && slices.ContainsFunc(left.Uploads, func(u minio.ObjectMultipartInfo) bool { return !slices.Contains(foreign, u.Key) }) {
			t.Fatalf("%d uploads should be left: %+v", want, left.Uploads)
		}
		r.Now = later
	}
}

// The client derives the region from the destination's URL, without a request.
func TestRegionOfHost(t *testing.T) {
	for destination, want := range map[string]string{
		"s3://s3.eu-central-1.amazonaws.com/bucket":                  "eu-central-1",
		"s3://s3.dualstack.ap-south-1.amazonaws.com:443/bucket":      "ap-south-1",
		"s3://s3-eu-west-1.amazonaws.com/bucket":                     "eu-west-1",
		"s3://s3.cn-north-1.amazonaws.com.cn/bucket":                 "cn-north-1",
		"s3://s3.amazonaws.com/bucket":                               "us-east-1",
		"s3://s3.amazonaws.com/bucket?region=eu-west-3":              "eu-west-3",
		"s3://s3.eu-central-1.amazonaws.com/bucket?region=eu-west-3": "eu-west-3",
	} {
		b := newRepo(t, destination, "").Storage.(*bucket)
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // This prevents any request.
		region, err := b.client.GetBucketLocation(ctx, b.name)
		if err != nil || region != want {
			t.Errorf("%s is in %q, want %s: %v", destination, region, want, err)
		}
	}
}

// A lifecycle rule has moved an sstable to cold storage. The next backup uploads another copy and can be fetched. Fetching the earlier
// backup fails with the reason.
func TestObjectsInColdStorage(t *testing.T) {
	for _, class := range []string{"GLACIER", "DEEP_ARCHIVE", "INTELLIGENT_TIERING"} {
		s, save := newServer(t), fakeSave(t, 1)
		r := newRepo(t, s.url, "")
		m, first := run(t, r, 1, save)
		table := m.Files[0].Object
		entry := regexp.MustCompile(`(?s)(` + regexp.QuoteMeta(table) + `</Key>.*?</Size>)(\s*<StorageClass>\w+</StorageClass>)?`)
		s.fault.Store(new(func(w http.ResponseWriter, req *http.Request, next http.Handler) {
			switch {
			case req.URL.Query().Has("list-type"):
				rec := httptest.NewRecorder()
				next.ServeHTTP(rec, req)
				_, _ = w.Write(entry.ReplaceAll(rec.Body.Bytes(), []byte("$1<StorageClass>"+class+"</StorageClass>")))
			case req.Method == http.MethodHead || !strings.HasSuffix(req.URL.Path, table):
				next.ServeHTTP(w, req)
			case req.Method == http.MethodGet:
				http.Error(w, "<Error><Code>InvalidObjectState</Code></Error>", http.StatusForbidden)
			default:
				t.Errorf("%s of the object in cold storage", req.Method)
			}
		}))
		run(t, r, 2, save)
		if third, _ := run(t, r, 3, save); third.NewBytes > 100 {
			t.Errorf("%s: %d bytes were sent again", class, third.NewBytes)
		}
		if _, err := r.Verify(t.Context(), first, new(Progress)); err == nil || !strings.Contains(err.Error(), "in cold storage") {
			t.Errorf("%s: the first backup: %v", class, err)
		}
	}
}

// coldStorage is a storage that lists all its objects as in cold storage.
type coldStorage struct{ Storage }

func (s coldStorage) List(ctx context.Context, prefix string, each func(Object)) error {
	return s.Storage.List(ctx, prefix, func(o Object) {
		o.Class = "GLACIER"
		each(o)
	})
}

func TestLogInColdStorageIsNotOffered(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, (&part{first: 1, last: 1}).name()), "x")
	r := newRepo(t, dir, "")
	for _, want := range []int{1, 0} {
		if spans, err := r.LogSpans(t.Context()); err != nil || len(spans) != want {
			t.Errorf("got %v, want %d spans: %v", spans, want, err)
		}
		r.Storage = coldStorage{r.Storage}
	}
}
