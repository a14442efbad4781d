package exectest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	AppSecret    = "app-secret"
	ExampleRules = "-@dangerous ~cache:* %R~config:* &events.*"

	DeniedCommand = "-NOPERM this user has no permissions to run the '"
	DeniedKey     = "-NOPERM this user has no permissions to access one of the keys"
	DeniedChannel = "-NOPERM this user has no permissions to access one of the channels"
	DeniedAllKeys = "-NOPERM this user has no permissions to access all keys"

	DeniedInScript = "-ERR ACL failure in script: this user has no permissions to "
)

// AppToken returns a read-write token with the user name app and the given rules.
func AppToken(id string, namespace uint64, secret, rules string) *atollpb.Token {
	token := commandtest.Token(id, namespace, secret, atollpb.Role_ROLE_READ_WRITE)
	token.User, token.Rules = "app", rules
	return token
}

// SetRules installs a view in which namespace a has the token t-app with the user name app, and closes the sessions that a
// node would close.
func SetRules(tb testing.TB, b *commandtest.Bench, rules string, more ...*atollpb.Token) {
	f := commandtest.FullView(b.Node.Views.Current().Revision() + 1)
	f.Tokens = append(append(f.Tokens, AppToken("t-app", commandtest.AID, AppSecret, rules)), more...)
	b.Executor.CloseRevokedSessions(b.InstallView(tb, f), []uint64{commandtest.AID}, time.Now())
}

// WithRules returns a node, a session whose token has the rules, and a session of the same namespace without rules.
func WithRules(tb testing.TB, rules string) (b *commandtest.Bench, s, free *command.Session) {
	b = commandtest.New(tb)
	SetRules(tb, b, rules)
	return b, b.Session(tb, AppSecret), b.Session(tb, commandtest.AWriteSecret)
}

// ACLLogOf returns the given fields of each entry of ACL LOG, as one line for each entry.
func ACLLogOf(t *testing.T, c compare.Conn, fields ...string) (lines []string) {
	for _, entry := range Answer(t, c, "ACL", "LOG", "100").List {
		var values []string
		for pair := range slices.Chunk(entry.List, 2) {
			if slices.Contains(fields, pair[0].Text) {
				values = append(values, pair[1].Text)
			}
		}
		lines = append(lines, strings.Join(values, " "))
	}
	return lines
}
