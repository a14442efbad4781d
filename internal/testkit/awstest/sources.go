package awstest

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/atolldb/atoll/internal/access/awsrole"
)

const (
	containerPath = "/v2/credentials/" + Secret
	rolesPath     = "/latest/meta-data/iam/security-credentials/"
	sessionToken  = "imds-" + Secret
	stsNamespace  = `xmlns="https://sts.amazonaws.com/doc/2011-06-15/"`
)

// credential has the form in which the sources send it.
type credential struct {
	XMLName         xml.Name `xml:"Credentials" json:"-"`
	Code            string   `xml:"-"`
	AccessKeyID     string   `xml:"AccessKeyId" json:"AccessKeyId"`
	SecretAccessKey string
	Token           string `xml:"SessionToken"`
	Expiration      time.Time
}

func (c *Cloud) serveSource(w http.ResponseWriter, r *http.Request) {
	_ = r.ParseForm() // A request that can't be parsed has no valid token.
	c.mu.Lock()
	c.requests++
	fault, repaired := c.fault, c.repaired
	c.mu.Unlock()
	isTokenRequest := r.Method == http.MethodPut && r.URL.Path == "/latest/api/token"
	if fault == TokenGone && isTokenRequest || fault == Hangs && !isTokenRequest {
		select {
		case <-r.Context().Done():
			return
		case <-repaired:
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.fault == Unavailable:
		w.WriteHeader(http.StatusServiceUnavailable)
	case c.kind == awsrole.Instance && isTokenRequest:
		fmt.Fprint(w, sessionToken)
	case c.kind == awsrole.Instance:
		c.serveInstance(w, r)
	default:
		c.serveTokenHolder(w, r)
	}
}

func (c *Cloud) serveInstance(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("X-aws-ec2-metadata-token") != sessionToken:
		c.t.Errorf("%s %s has no IMDSv2 token", r.Method, r.URL)
		w.WriteHeader(http.StatusUnauthorized)
	case r.URL.Path == rolesPath && c.fault != Missing:
		fmt.Fprint(w, "atoll")
	case r.URL.Path != rolesPath+"atoll":
		http.NotFound(w, r)
	case c.fault == Refused:
		fmt.Fprint(w, `{"Code": "AssumeRoleUnauthorizedAccess", "Message": "EC2 cannot assume the role"}`)
	default:
		c.issue(w)
	}
}

// serveTokenHolder answers as STS or as a container's agent.
func (c *Cloud) serveTokenHolder(w http.ResponseWriter, r *http.Request) {
	token := r.Header.Get("Authorization")
	isValid := r.Method == http.MethodGet && r.URL.Path == containerPath
	refusal := `{"code": %q, "message": %q}`
	if c.kind == awsrole.WebIdentity {
		token = r.PostForm.Get("WebIdentityToken")
		isValid = r.PostForm.Get("Action") == "AssumeRoleWithWebIdentity" && r.PostForm.Get("RoleArn") == roleARN && r.PostForm.Get("RoleSessionName") != ""
		refusal = `<ErrorResponse ` + stsNamespace + `><Error><Code>%s</Code><Message>%s</Message></Error></ErrorResponse>`
	}
	switch {
	case !isValid || c.fault == Missing:
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, refusal, "NoRole", "No role is associated")
	case token != c.token || c.fault == Refused:
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, refusal, "AccessDenied", "Not authorized: "+token)
	default:
		c.issue(w)
	}
}

// issue sends new credentials. The caller holds c.mu.
func (c *Cloud) issue(w io.Writer) {
	issued := credential{
		Code:            "Success",
		AccessKeyID:     fmt.Sprint("ASIA", c.requests, "N", len(c.issued)),
		SecretAccessKey: fmt.Sprint("key-", Secret, c.requests),
		Token:           fmt.Sprint("session-", Secret, c.requests),
		Expiration:      time.Now().Add(Lifetime),
	}
	if c.fault == Expired {
		issued.Expiration = time.Now().Add(-time.Minute)
	}
	if c.fault != Revoked {
		c.issued[issued.AccessKeyID] = issued
	}
	var answer []byte // Marshaling a credential can't fail.
	if c.kind == awsrole.WebIdentity {
		answer, _ = xml.Marshal(issued)
		answer = fmt.Appendf(nil, "<AssumeRoleWithWebIdentityResponse %s><AssumeRoleWithWebIdentityResult>%s"+
			"</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>", stsNamespace, answer)
	} else {
		answer, _ = json.Marshal(issued)
	}
	if c.fault == Garbage { // The errors of Go's parsers quote a time that is not valid.
		answer = bytes.Replace(answer, []byte(issued.Expiration.Format(time.RFC3339Nano)), []byte(issued.SecretAccessKey), 1)
	}
	_, _ = w.Write(answer) // The client may be gone.
}
