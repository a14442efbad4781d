// Package lockout describes clients that a region's promotion has left without a token.
//
// If a token was replaced while the standby was cut off, the failback repeats the end of the old token (guarantee P3). It can't bring back
// the successor, because the nodes that report it are not trusted to grant access. So an operator must create another.
//
// A lockout is stored as a line of the lost changes. Package lostchange writes it, and package diagnosis reads it to give the command.
// Format version 5 stores these lines and nothing else, so a line also serves a cluster whose upgrade is held, and is dismissed like any
// other. Its wording is therefore a stored format: Parse must keep reading what Describe has once written.
package lockout

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Lockout names the token that a namespace's clients need.
type Lockout struct {
	NamespaceID uint64
	Flags       string    // Those of atoll token create that give a token the access of the lost one.
	ExpiresAt   time.Time // When the lost token was to expire; zero is never.
	Loss        string    // The beginning of the line, which stays true when the lockout has ended.
}

// Describe returns the line for a lost token. namespace is its namespace's name.
func Describe(lost *atollpb.Token, namespace string) string {
	expiry := ""
	if lost.ExpiresMs != 0 {
		expiry = ", valid until " + time.UnixMilli(lost.ExpiresMs).UTC().Format(time.RFC3339) + ","
	}
	return fmt.Sprintf("token %s of namespace %s (id %d)%s is lost, and what it has replaced is revoked or expires, so its clients are locked out until: %s",
		lost.Id, namespace, lost.NamespaceId, expiry, createCommand(namespace, flagsOf(lost)))
}

// line matches the result of Describe after the region that package lostchange puts before every change.
// It doesn't match a line that was cut for its length. That ends with a parenthesis, and lacks some of the rules.
var line = regexp.MustCompile(`^(in region \S+, token \S+ of namespace \S+ \(id (\d+)\)(?:, valid until (\S+),)? is lost), .*? locked out until: atoll token create \S+ (--role .*[^)])$`)

// Parse returns the lockout that a lost change describes, if it describes one. It is the only code that reads such a line. The line is
// all that a cluster stores, so there is no typed record to read instead.
func Parse(change string) (l Lockout, ok bool) {
	match := line.FindStringSubmatch(change)
	if match == nil {
		return l, false
	}
	loss, namespaceID, expiry, flags := match[1], match[2], match[3], match[4]
	id, err := strconv.ParseUint(namespaceID, 10, 64)
	if err != nil {
		return l, false
	}
	l = Lockout{NamespaceID: id, Flags: flags, Loss: loss}
	if expiry != "" {
		l.ExpiresAt, err = time.Parse(time.RFC3339, expiry)
	}
	return l, err == nil
}

// HasExpired reports whether the lost token would no longer work either.
func (l Lockout) HasExpired(now time.Time) bool {
	return !l.ExpiresAt.IsZero() && l.ExpiresAt.Sub(now) < time.Second
}

// Command returns the command that ends the lockout, with a token that expires when the lost one would. That must not have expired.
func (l Lockout) Command(namespace string, now time.Time) string {
	command := createCommand(namespace, l.Flags)
	if !l.ExpiresAt.IsZero() {
		command += " --ttl " + units.FormatDuration(l.ExpiresAt.Sub(now).Truncate(time.Second))
	}
	return command
}

func createCommand(namespace, flags string) string {
	return "atoll token create " + namespace + " " + flags
}

// Replacements counts the tokens with the needed access that were created since the promotion.
func (l Lockout) Replacements(state *raftfsm.State) (count int) {
	promotedAt := state.Cluster().GetRegions().GetPromotion().GetRevision()
	for token := range state.Tokens(l.NamespaceID) {
		if cmp.Or(token.FirstRevision, token.ModifiedRevision) > promotedAt && flagsOf(token) == l.Flags {
			count++
		}
	}
	return count
}

func flagsOf(token *atollpb.Token) string {
	role := strings.TrimPrefix(token.Role.String(), "ROLE_")
	flags := "--role " + strings.ReplaceAll(strings.ToLower(role), "_", "-")
	if token.Exempt {
		flags += " --exempt"
	}
	if token.User != "" {
		flags += " --user " + shellWord(token.User)
	}
	if token.Rules != "" {
		flags += " --rules " + shellWord(token.Rules)
	}
	return flags
}

var plainWord = regexp.MustCompile(`^[\w+@.:-]+$`)

func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
