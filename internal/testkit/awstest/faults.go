package awstest

import (
	"os"

	"github.com/atolldb/atoll/internal/access/awsrole"
)

// Fault is a way in which a source of credentials fails. The zero value is none.
type Fault string

// The faults of a Cloud.
const (
	Missing     Fault = "missing"     // The source has no role for the caller.
	Expired     Fault = "expired"     // It sends credentials that have expired.
	Refused     Fault = "refused"     // It refuses the caller's token, and quotes it.
	Unavailable Fault = "unavailable" // It answers with HTTP 503.
	Hangs       Fault = "hangs"       // It doesn't answer.
	Garbage     Fault = "garbage"     // It sends secrets in an answer that can't be parsed.
	TokenGone   Fault = "token gone"  // The token's file is deleted. On an instance, the IMDSv2 token never arrives.
	Revoked     Fault = "revoked"     // It sends credentials that S3 doesn't know.
)

// Case is a fault, with a regular expression for the cause that Atoll must name.
type Case struct {
	Fault Fault
	Cause string
}

// Cases returns all faults of a kind of source.
func Cases(kind awsrole.Kind) []Case {
	missing := `HTTP 400, "NoRole: No role is associated"`
	refused := `HTTP 403, "AccessDenied: Not authorized: \(redacted\)"`
	gone := `read the file that AWS_\w+_TOKEN_FILE names: no such file`
	if kind == awsrole.Instance {
		missing = "attach a role to the instance"
		refused = `HTTP 200, "AssumeRoleUnauthorizedAccess: EC2 cannot assume the role"`
		gone = "no IMDSv2 session token.*hop limit"
	}
	source := "credentials of the " + string(kind) + " role: .*"
	return []Case{
		{Missing, source + missing},
		{Expired, source + "sent credentials that expired at 2"},
		{Refused, source + refused},
		{Unavailable, source + `HTTP 503, "Service Unavailable"`},
		{Hangs, source + "did not answer within 8s"},
		{Garbage, source + "sent an answer without valid credentials"},
		{TokenGone, source + gone},
		{Revoked, "Access Key Id.* does not exist.*permissions of this node's " + string(kind) + " role"},
	}
}

// Break begins a fault. Credentials that were issued before stay valid.
func (c *Cloud) Break(fault Fault) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = fault
	if fault == TokenGone {
		c.check(os.Remove(c.tokenFile))
	}
}

// Repair ends the fault, and rotates the token.
func (c *Cloud) Repair() {
	c.RotateToken()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = ""
	close(c.repaired)
	c.repaired = make(chan struct{})
}

// ExpireAll makes S3 treat all credentials that were issued so far as expired.
func (c *Cloud) ExpireAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, issued := range c.issued {
		issued.Expiration = issued.Expiration.Add(-Lifetime)
		c.issued[key] = issued
	}
}
