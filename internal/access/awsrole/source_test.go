package awsrole_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/awsrole"
	"github.com/atolldb/atoll/internal/testkit/awstest"
	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestMain(m *testing.M) {
	awstest.ClearEnvironment()
	maintest.Run(m)
}

// eachKind runs a test for each kind of source, with a fake clock.
func eachKind(t *testing.T, test func(*testing.T, awsrole.Kind, *awstest.Cloud, *awsrole.Source)) {
	for _, kind := range awstest.Kinds() {
		t.Run(string(kind), func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				m := awstest.NewHost().Machine()
				cloud := awstest.Start(t, m, kind)
				test(t, kind, cloud, awsrole.New(kind, m, awstest.Getenv(cloud.Environ()...)))
			})
		})
	}
}

func accessKey(t *testing.T, s *awsrole.Source) string {
	t.Helper()
	value, err := s.Retrieve()
	if err != nil || !time.Now().Before(value.Expiration) {
		t.Fatalf("got credentials until %s: %v", value.Expiration, err)
	}
	return value.AccessKeyID
}

func wantFailure(t *testing.T, s *awsrole.Source, cause string) *awsrole.Error {
	t.Helper()
	_, err := s.Retrieve()
	failure, ok := errors.AsType[*awsrole.Error](err)
	if !ok || !regexp.MustCompile(cause).MatchString(err.Error()) || strings.Contains(err.Error(), awstest.Secret) {
		t.Fatalf("got %v, want %s and no secret", err, cause)
	}
	return failure
}

// Credentials are reused for half of their lifetime, and then renewed with the token that the file has by then.
func TestRenewal(t *testing.T) {
	eachKind(t, func(t *testing.T, _ awsrole.Kind, cloud *awstest.Cloud, s *awsrole.Source) {
		key := accessKey(t, s)
		for range 3 {
			cloud.RotateToken()
			requests := cloud.Requests()
			time.Sleep(awstest.Lifetime/2 - time.Second)
			if accessKey(t, s) != key || cloud.Requests() != requests {
				t.Fatal("the source was asked before half of the lifetime")
			}
			time.Sleep(2 * time.Second)
			renewed := accessKey(t, s)
			if renewed == key {
				t.Fatal("the credentials were not renewed")
			}
			key = renewed
		}
	})
}

// While the source is down, credentials survive a denied request, but not the storage's word that they are invalid.
func TestRefusedCredentials(t *testing.T) {
	eachKind(t, func(t *testing.T, _ awsrole.Kind, cloud *awstest.Cloud, s *awsrole.Source) {
		first := accessKey(t, s)
		s.RenewNext()
		second := accessKey(t, s)
		if second == first {
			t.Error("the credentials were not renewed")
		}
		cloud.Break(awstest.Unavailable)
		s.RenewNext()
		if accessKey(t, s) != second {
			t.Error("the credentials were not kept")
		}
		s.Discard()
		wantFailure(t, s, "HTTP 503")
	})
}

func TestTokenFileAsEditorsSaveIt(t *testing.T) {
	eachKind(t, func(t *testing.T, _ awsrole.Kind, cloud *awstest.Cloud, s *awsrole.Source) {
		for _, before := range []string{"", "\ufeff"} {
			for _, after := range []string{"\n", "\r\n", " \n\n"} {
				cloud.SaveToken(before, after)
				time.Sleep(awstest.Lifetime) // The earlier credentials would hide a refusal.
				accessKey(t, s)
			}
		}
	})
}

// A fault is harmless while the credentials last, and doesn't cause a flood of requests. Then the error names it, until it is repaired.
func TestFaults(t *testing.T) {
	eachKind(t, func(t *testing.T, kind awsrole.Kind, cloud *awstest.Cloud, s *awsrole.Source) {
		for _, c := range awstest.Cases(kind) {
			if c.Fault == awstest.Revoked { // Only S3 notices it.
				continue
			}
			key := accessKey(t, s)
			expiry := time.Now().Add(awstest.Lifetime)
			cloud.Break(c.Fault)
			requests := cloud.Requests()
			for time.Until(expiry) > time.Minute {
				if accessKey(t, s) != key {
					t.Fatalf("%s: there are new credentials", c.Fault)
				}
				time.Sleep(time.Second)
			}
			if count := cloud.Requests() - requests; count > 12 {
				t.Errorf("%s: %d requests", c.Fault, count)
			}
			time.Sleep(time.Until(expiry))
			want := c.Fault == awstest.Unavailable || c.Fault == awstest.TokenGone && kind == awsrole.Instance
			if failure := wantFailure(t, s, c.Cause); failure.Transient != want {
				t.Errorf("%s: Transient is %t", c.Fault, failure.Transient)
			}
			cloud.Repair()
		}
		accessKey(t, s)
	})
}

func TestCallersShareARenewal(t *testing.T) {
	eachKind(t, func(t *testing.T, _ awsrole.Kind, cloud *awstest.Cloud, s *awsrole.Source) {
		cloud.Break(awstest.Hangs)
		var callers sync.WaitGroup
		for range 10 {
			callers.Go(func() {
				if _, err := s.Retrieve(); err == nil {
					t.Error("there are credentials")
				}
			})
		}
		callers.Wait()
		if cloud.Requests() > 2 {
			t.Errorf("%d requests", cloud.Requests())
		}
	})
}

// The environment decides which address is dialed, if any. The simulated host only records the dial, and refuses it.
func TestEnvironment(t *testing.T) {
	file := func(content string) string {
		name := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	const (
		tokenFile = " AWS_WEB_IDENTITY_TOKEN_FILE="
		relative  = " AWS_CONTAINER_CREDENTIALS_RELATIVE_URI="
		full      = " AWS_CONTAINER_CREDENTIALS_FULL_URI="
		metadata  = " AWS_EC2_METADATA_SERVICE_ENDPOINT="
		secret    = awstest.Secret
	)
	identity := "AWS_ROLE_ARN=arn:aws:iam::1:role/a" + tokenFile + file(secret)
	for _, c := range []struct {
		kind                   awsrole.Kind
		environ, dialed, cause string
	}{
		{awsrole.WebIdentity, identity, "sts.amazonaws.com:443", ""},
		{awsrole.WebIdentity, identity + " AWS_REGION=eu-west-3 AWS_DEFAULT_REGION=us-east-2", "sts.eu-west-3.amazonaws.com:443", ""},
		{awsrole.WebIdentity, identity + " AWS_DEFAULT_REGION=cn-north-1", "sts.cn-north-1.amazonaws.com.cn:443", ""},
		{awsrole.WebIdentity, identity + " AWS_REGION=eu-west-3 AWS_ENDPOINT_URL_STS=https://sts.example:9", "sts.example:9", ""},
		{awsrole.WebIdentity, "", "", "AWS_WEB_IDENTITY_TOKEN_FILE is not set"},
		{awsrole.WebIdentity, identity + " AWS_ROLE_ARN=", "", "AWS_ROLE_ARN is not set"},
		{awsrole.WebIdentity, identity + " AWS_ROLE_ARN=arn:aws-cn:iam::1:role/a", "", "AWS_REGION is not set"},
		{awsrole.WebIdentity, identity + " AWS_REGION=a.example/", "", "AWS_REGION .* not the name of a region"},
		{awsrole.WebIdentity, identity + " AWS_ENDPOINT_URL_STS=sts.example", "", "AWS_ENDPOINT_URL_STS must give an http or https URL"},
		{awsrole.WebIdentity, identity + " AWS_ENDPOINT_URL_STS=https://me:" + secret + "@sts.example", "", "without a user or password"},
		{awsrole.WebIdentity, identity + tokenFile + secret, "", "AWS_WEB_IDENTITY_TOKEN_FILE names: no such file"},
		{awsrole.WebIdentity, identity + tokenFile + file("\n"), "", "1 to 65536 bytes"},
		{awsrole.WebIdentity, identity + tokenFile + file(strings.Repeat("a", 65537)), "", "1 to 65536 bytes"},

		{awsrole.Container, relative + "/" + secret + full + "https://agent.example", "169.254.170.2:80", ""},
		{awsrole.Container, full + "http://169.254.170.23/v1/credentials", "169.254.170.23:80", ""},
		{awsrole.Container, full + "http://[fd00:ec2::23]/v1/credentials", "[fd00:ec2::23]:80", ""},
		{awsrole.Container, full + "https://agent.example/" + secret, "agent.example:443", ""},
		{awsrole.Container, "", "", "neither AWS_CONTAINER_CREDENTIALS_RELATIVE_URI nor"},
		{awsrole.Container, relative + ".example/", "", "must begin with a slash"},
		{awsrole.Container, full + "http://agent.example/", "", "must use https"},
		{awsrole.Container, identity + relative + "/a", "", "AWS_WEB_IDENTITY_TOKEN_FILE is set"},

		{awsrole.Instance, "", "169.254.169.254:80", ""},
		{awsrole.Instance, metadata + "http://[fd00:ec2::254]/", "[fd00:ec2::254]:80", ""},
		{awsrole.Instance, metadata + "imds", "", "AWS_EC2_METADATA_SERVICE_ENDPOINT must give"},
		{awsrole.Instance, "AWS_EC2_METADATA_DISABLED=true", "", "AWS_EC2_METADATA_DISABLED forbids"},
		{awsrole.Instance, identity, "", "AWS_WEB_IDENTITY_TOKEN_FILE is set"},
		{awsrole.Instance, relative + "/a", "", "RELATIVE_URI is set"},
		{awsrole.Instance, full + "https://agent.example", "", "FULL_URI is set"},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			host := awstest.NewHost()
			if c.dialed != "" {
				c.cause = "can't be reached"
			}
			wantFailure(t, awsrole.New(c.kind, host.Machine(), awstest.Getenv(strings.Fields(c.environ)...)), c.cause)
			if host.Dialed() != c.dialed {
				t.Errorf("%s with %s dials %q, want %q", c.kind, c.environ, host.Dialed(), c.dialed)
			}
		})
	}
}

// The container's token may be in a variable, and its file takes precedence.
func TestContainerToken(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		m := awstest.NewHost().Machine()
		environ := awstest.Start(t, m, awsrole.Container).Environ()
		source := func(more ...string) *awsrole.Source {
			return awsrole.New(awsrole.Container, m, awstest.Getenv(slices.Concat(environ, more)...))
		}
		const variable, noFile = "AWS_CONTAINER_AUTHORIZATION_TOKEN=", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE="
		token, err := os.ReadFile(awstest.Getenv(environ...)("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"))
		if err != nil {
			t.Fatal(err)
		}
		accessKey(t, source(variable+"wrong"))
		accessKey(t, source(variable+string(token), noFile))
		wantFailure(t, source(variable+"wrong-"+awstest.Secret, noFile), "HTTP 403")
	})
}

// No answer makes a source return unusable credentials, follow a redirect, or quote a secret.
func TestBadAnswers(t *testing.T) {
	const secret = awstest.Secret
	answer := func(status int, body string) string {
		return fmt.Sprintf("HTTP/1.1 %d X\r\nLocation: http://elsewhere.example/\r\nContent-Length: %d\r\n\r\n%s", status, len(body), body)
	}
	for raw, cause := range map[string]string{
		"":                  "can't be reached",
		secret + "\r\n\r\n": "not HTTP",
		"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n" + secret: "can't be reached",

		answer(200, ""):                            "without valid credentials",
		answer(200, "{}"):                          "without valid credentials",
		answer(200, "<"+secret+">"):                "without valid credentials",
		answer(200, strings.Repeat(secret, 20000)): "more than 65536 bytes",
		answer(307, secret):                        `HTTP 307, "Temporary Redirect"`,
		answer(400, "no role\n"):                   `HTTP 400, "no role"`,
		answer(400, strings.Repeat("x", 999)):      `"x{160}"$`,

		answer(200, `{"AccessKeyId": "a", "SecretAccessKey": "b", "Token": "c"}`):                                         "without valid credentials",
		answer(200, `{"AccessKeyId": "a", "SecretAccessKey": "b", "Token": "c\n", "Expiration": "2999-01-01T00:00:00Z"}`): "without valid credentials",
	} {
		bubbletest.Run(t, func(t *testing.T) {
			host := awstest.NewHost()
			listener, err := host.Listen(t.Context(), "tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				conn, _, _ := http.NewResponseController(w).Hijack()
				conn.Write([]byte(raw))
				conn.Close()
			})}
			go server.Serve(listener)
			defer server.Close()
			addr := listener.Addr().String()
			wantFailure(t, awsrole.New(awsrole.Container, host.Machine(), awstest.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI=http://"+addr)), cause)
			if host.Dialed() != addr {
				t.Errorf("dialed %s", host.Dialed())
			}
		})
	}
}
