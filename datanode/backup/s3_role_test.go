package backup

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/internal/testkit/awstest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

// A dual-stack name is used only if the destination has one. The simulated host records the dial, and refuses it.
func TestDialedHost(t *testing.T) {
	const endpoint = "bucket.vpce-1a2b-3c4d.s3."
	for destination, want := range map[string]string{
		"s3.eu-central-1.amazonaws.com/abc":                  "abc.s3.eu-central-1.amazonaws.com",
		"s3.eu-central-1.amazonaws.com/a.bc":                 "s3.eu-central-1.amazonaws.com",
		"s3.eu-central-1.amazonaws.com/dualstack.a":          "s3.eu-central-1.amazonaws.com",
		"s3.eu-central-1.amazonaws.com/abc?region=eu-west-3": "abc.s3.eu-west-3.amazonaws.com",
		"s3-eu-west-1.amazonaws.com/abc":                     "abc.s3.eu-west-1.amazonaws.com",
		"s3.us-gov-west-1.amazonaws.com/abc":                 "abc.s3.us-gov-west-1.amazonaws.com",
		"s3.amazonaws.com/abc":                               "abc.s3.us-east-1.amazonaws.com",
		"s3.amazonaws.com/abc?region=eu-west-3":              "abc.s3.eu-west-3.amazonaws.com",
		"s3.cn-north-1.amazonaws.com.cn/abc":                 "abc.s3.cn-north-1.amazonaws.com.cn",
		"s3-fips.us-east-2.amazonaws.com/abc":                "abc.s3-fips.us-east-2.amazonaws.com",

		"s3.dualstack.ap-south-1.amazonaws.com:443/abc":               "abc.s3.dualstack.ap-south-1.amazonaws.com",
		"s3.dualstack.ap-south-1.amazonaws.com/abc?region=eu-west-3":  "abc.s3.dualstack.eu-west-3.amazonaws.com",
		"s3.dualstack.cn-north-1.amazonaws.com.cn/abc":                "abc.s3.dualstack.cn-north-1.amazonaws.com.cn",
		"s3-fips.dualstack.us-east-2.amazonaws.com/abc":               "abc.s3-fips.dualstack.us-east-2.amazonaws.com",
		endpoint + "eu-west-1.vpce.amazonaws.com/abc":                 "abc." + endpoint + "eu-west-1.vpce.amazonaws.com",
		endpoint + "cn-north-1.vpce.amazonaws.com.cn/abc?region=cn-a": endpoint + "cn-north-1.vpce.amazonaws.com.cn",
		"s3.dualstack.example/abc":                                    "s3.dualstack.example",
	} {
		for _, keys := range []Credentials{{}, {"me", "secret"}} { // Without keys, no metadata service is asked either.
			bubbletest.Run(t, func(t *testing.T) {
				host := awstest.NewHost()
				storage, err := OpenOn(host.Machine(), "s3://"+destination, keys)
				must(t, err)
				if _, err := storage.Get(t.Context(), "a"); err == nil || host.Dialed() != want+":443" {
					t.Errorf("%s dials %q, want %s: %v", destination, host.Dialed(), want, err)
				}
			})
		}
	}
}

// openWithRole opens the bucket of a new cloud. It needs a fake clock.
func openWithRole(t *testing.T, kind awsrole.Kind) (*awstest.Cloud, *bucket) {
	m := awstest.NewHost().Machine()
	cloud := awstest.Start(t, m, kind)
	storage, err := OpenWithRole(m, cloud.Destination, awsrole.New(kind, m, awstest.Getenv(cloud.Environ()...)))
	must(t, err)
	b := storage.(*bucket)
	t.Cleanup(b.client.CredContext().Client.CloseIdleConnections)
	return cloud, b
}

// pause is an empty reader that calls a function.
type pause func()

func (p pause) Read([]byte) (int, error) {
	p()
	return 0, io.EOF
}

// The credentials expire and the token is rotated between two parts of an upload, which continues without a refusal.
func TestRenewalDuringUpload(t *testing.T) {
	content := bytes.Repeat([]byte("x"), s3PartSize+1)
	for _, kind := range awstest.Kinds() {
		bubbletest.Run(t, func(t *testing.T) {
			cloud, b := openWithRole(t, kind)
			wait := pause(func() {
				time.Sleep(awstest.Lifetime)
				cloud.RotateToken()
			})
			parts := io.MultiReader(bytes.NewReader(content[:s3PartSize]), wait, bytes.NewReader(content[s3PartSize:]))
			must(t, b.Put(t.Context(), "large", parts, int64(len(content))))
			if keys := slices.Compact(cloud.PartKeys()); len(keys) != 2 || cloud.Refusals() > 0 || len(cloud.Objects()) != 1 {
				t.Errorf("%s: the parts have the keys %q, after %d refusals", kind, keys, cloud.Refusals())
			}
		})
	}
}

// Credentials that S3 refuses before their time, as with a clock that is behind, are replaced for the next attempt.
func TestRefusedCredentialsAreReplaced(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		cloud, b := openWithRole(t, awsrole.Container)
		r := &Repo{Storage: b, Pause: Pause, Stall: Stall}
		for refusals, name := range []string{"first", "second"} {
			_, err := r.write(t.Context(), name, 1, content([]byte("x")))
			if err != nil || cloud.Refusals() != refusals {
				t.Errorf("the %s write ends after %d refusals: %v", name, cloud.Refusals(), err)
			}
			cloud.ExpireAll()
		}
	})
}

// The other tests prove something only if the stand-in for S3 checks each part of the credentials.
func TestStandInRefusesWrongCredentials(t *testing.T) {
	for want, change := range map[string]func(*credentials.Value){
		minio.NoSuchKey:         func(*credentials.Value) {},
		minio.AccessDenied:      func(v *credentials.Value) { *v = credentials.Value{} },
		"InvalidAccessKeyId":    func(v *credentials.Value) { v.AccessKeyID += "x" },
		"SignatureDoesNotMatch": func(v *credentials.Value) { v.SecretAccessKey += "x" },
		"InvalidToken":          func(v *credentials.Value) { v.SessionToken += "x" },
		"ExpiredToken":          func(*credentials.Value) { time.Sleep(awstest.Lifetime) },
	} {
		bubbletest.Run(t, func(t *testing.T) {
			cloud, b := openWithRole(t, awsrole.Instance)
			value, err := b.role.Retrieve()
			must(t, err)
			change(&value)
			client, err := minio.New(strings.Split(cloud.Destination, "/")[2], &minio.Options{
				Creds:  credentials.NewStaticV4(value.AccessKeyID, value.SecretAccessKey, value.SessionToken),
				Region: s3Region, MaxRetries: 1, Transport: b.client.CredContext().Client.Transport,
			})
			must(t, err)
			_, _, _, err = minio.Core{Client: client}.GetObject(t.Context(), b.name, "a", minio.GetObjectOptions{})
			if got := minio.ToErrorResponse(err).Code; got != want {
				t.Errorf("got %s, want %s: %v", got, want, err)
			}
		})
	}
}
