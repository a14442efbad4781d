package awsrole

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/atolldb/atoll/internal/access/secrettext"
)

const (
	// fetchTimeout bounds all requests of one fetch. It allows for a DNS query that is repeated after five seconds.
	fetchTimeout   = 8 * time.Second
	answerBytesMax = 64 << 10
	reasonRunesMax = 160 // of an endpoint's own words in an error
)

var errNoSessionToken = errors.New("gave no IMDSv2 session token within a second (a container needs a metadata hop limit of 2)")

// credentialPart matches a key or a session token that can be sent in a header.
var credentialPart = regexp.MustCompile(`^[[:graph:]]+$`)

// fetch asks the source for credentials once.
func (s *Source) fetch() (credentials.Value, error) {
	p, err := s.plan()
	if err != nil {
		return credentials.Value{}, err
	}
	transport := &http.Transport{DialContext: s.machine.Dial, DisableKeepAlives: true, TLSHandshakeTimeout: fetchTimeout}
	if s.kind == WebIdentity && s.machine.IsReal() { // The other endpoints are local: a proxy would answer with its own role.
		transport.Proxy = http.ProxyFromEnvironment
	}
	defer transport.CloseIdleConnections() // This also ends a dial that is still in progress.
	x := &exchange{kind: s.kind, token: p.token, transport: transport}
	p.provider.Endpoint = p.endpoint.String()
	p.provider.Client = &http.Client{
		Transport:     x,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	value, err := p.provider.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
	switch {
	case err == nil:
		err = checkCredentials(value)
	case ctx.Err() != nil: // It is not transient, because a caller's deadline would end the retries, and hide the cause.
		err = fmt.Errorf("did not answer within %s", fetchTimeout)
	default:
		err = x.explainFailure()
	}
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%s %w", p.endpoint.Host, err) // On ECS, the URL's path is a secret.
	}
	return value, nil
}

var errNoCredentials = errors.New("sent an answer without valid credentials")

func checkCredentials(v credentials.Value) error {
	for _, part := range []string{v.AccessKeyID, v.SecretAccessKey, v.SessionToken} {
		if !credentialPart.MatchString(part) {
			return errNoCredentials
		}
	}
	if v.Expiration.IsZero() {
		return errNoCredentials
	}
	if !time.Now().Before(v.Expiration) {
		return fmt.Errorf("sent credentials that expired at %s: check that service, and this machine's clock", v.Expiration.UTC().Format(time.RFC3339))
	}
	return nil
}

// exchange is the http.RoundTripper of one fetch. It keeps the outcome of the last request, because the provider's errors lack the
// status code of STS, and may quote a part of an answer that has secrets.
type exchange struct {
	kind      Kind
	token     string
	transport *http.Transport

	failure error // Why the last request has no answer.
	status  int
	body    []byte
}

func (x *exchange) RoundTrip(req *http.Request) (*http.Response, error) {
	var resp *http.Response
	resp, x.failure = x.send(req)
	return resp, x.failure
}

func (x *exchange) send(req *http.Request) (*http.Response, error) {
	if x.kind == Instance && req.Method == http.MethodGet && req.Header.Get(credentials.TokenRequestHeader) == "" {
		return nil, transientError{errNoSessionToken} // The provider is falling back to IMDSv1.
	}
	req, err := x.withToken(req)
	if err != nil {
		return nil, err
	}
	resp, err := x.transport.RoundTrip(req)
	if err != nil {
		return nil, connectionError(err)
	}
	body := resp.Body
	defer body.Close()
	x.status = resp.StatusCode
	x.body, err = io.ReadAll(io.LimitReader(body, answerBytesMax+1))
	if err != nil {
		return nil, connectionError(err)
	}
	if len(x.body) > answerBytesMax {
		return nil, fmt.Errorf("sent an answer of more than %d bytes", answerBytesMax)
	}
	resp.Body = io.NopCloser(bytes.NewReader(x.body))
	return resp, nil
}

// withToken returns the request with the plan's token in place of the provider's. The provider would send a file's line ending, and
// would prefer a container token's variable to its file, unlike AWS's SDKs.
func (x *exchange) withToken(req *http.Request) (*http.Request, error) {
	if x.token == "" {
		return req, nil
	}
	req = req.Clone(req.Context())
	if x.kind == Container {
		req.Header.Set("Authorization", x.token)
		return req, nil
	}
	if err := req.ParseForm(); err != nil {
		return nil, fmt.Errorf("was not asked, because the request is invalid: %w", err)
	}
	req.PostForm.Set("WebIdentityToken", x.token)
	form := req.PostForm.Encode()
	req.Body = io.NopCloser(strings.NewReader(form))
	req.GetBody = nil
	req.ContentLength = int64(len(form))
	return req, nil
}

// connectionError wraps an error of the transport. The provider must still recognize its own deadline in it.
func connectionError(err error) error {
	_, isNetwork := errors.AsType[net.Error](err)
	if !isNetwork && strings.Contains(err.Error(), "malformed") { // Such an error quotes the answer.
		return errors.New("sent an answer that is not HTTP")
	}
	return transientError{fmt.Errorf("can't be reached: %w", err)}
}

// explainFailure returns why the provider has failed, as the rest of a sentence that begins with the endpoint.
func (x *exchange) explainFailure() error {
	if x.failure != nil {
		return x.failure
	}
	if x.status == 0 { // The provider's own read of the file has failed, just after that of the plan has succeeded.
		return transientError{errors.New("was not asked, because the token's file can't be read")}
	}
	code, message := x.refusal()
	if x.status == http.StatusOK && (code == "" || code == "Success") {
		return errNoCredentials
	}
	if x.kind == Instance && x.status == http.StatusNotFound {
		return errors.New("answered with HTTP 404: attach a role to the instance")
	}
	reason := cmp.Or(strings.Trim(code+": "+message, ": "), http.StatusText(x.status))
	if x.token != "" {
		reason = strings.ReplaceAll(reason, x.token, secrettext.Hidden)
	}
	err := fmt.Errorf("refused with HTTP %d, %.*q", x.status, reasonRunesMax, secrettext.Hide(reason))
	isBusy := x.status == http.StatusTooManyRequests || code == "Throttling" || code == "IDPCommunicationError"
	if isBusy || x.status >= http.StatusInternalServerError {
		return transientError{err}
	}
	return err
}

// refusal returns the error code and message of the last answer, which may be empty. STS sends XML, ECS and EC2 send JSON, and the
// agent of EKS sends plain text.
func (x *exchange) refusal() (code, message string) {
	var answer struct {
		Code    string `xml:"Error>Code"`
		Message string `xml:"Error>Message"`
	}
	isStructured := json.Unmarshal(x.body, &answer) == nil || xml.Unmarshal(x.body, &answer) == nil
	if !isStructured && x.status >= http.StatusBadRequest {
		return "", strings.TrimSpace(string(x.body))
	}
	return answer.Code, answer.Message
}
