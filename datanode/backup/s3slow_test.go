package backup

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// slowLink is a RoundTripper that passes requests to a handler at 64 KiB per second.
type slowLink struct{ next http.Handler }

func (l slowLink) RoundTrip(req *http.Request) (*http.Response, error) {
	var body bytes.Buffer
	for req.Body != nil {
		if err := req.Context().Err(); err != nil {
			return nil, err
		}
		if _, err := io.CopyN(&body, req.Body, 64<<10); err != nil {
			break
		}
		time.Sleep(time.Second)
	}
	sent, rec := httptest.NewRequest(req.Method, req.URL.String(), &body), httptest.NewRecorder()
	sent.Header = req.Header.Clone()
	sent.Header.Set("Content-Length", fmt.Sprint(body.Len()))
	l.next.ServeHTTP(rec, sent)
	return rec.Result(), nil
}

// A slow upload isn't a stall, even if one part takes over four minutes on the fake clock.
func TestSlowLink(t *testing.T) {
	sizetest.LongOnly(t)
	bubbletest.Run(t, func(t *testing.T) {
		backend := s3mem.New()
		must(t, backend.CreateBucket("backups"))
		client, err := minio.New("127.0.0.1", &minio.Options{
			Creds: credentials.NewStaticV4("me", "secret", ""), Secure: true, Region: s3Region, MaxRetries: 1, Transport: slowLink{gofakes3.New(backend).Server()},
		})
		must(t, err)
		r := &Repo{Storage: &bucket{client: client, name: "backups"}, Stall: Stall}
		for _, size := range []int64{s3PartSize, s3PartSize + 1} {
			_, err = r.writeIfAbsent(t.Context(), fmt.Sprint(size), size, content(make([]byte, size)))
			must(t, err)
		}
	})
}
