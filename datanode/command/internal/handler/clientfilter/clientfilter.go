// Package clientfilter parses and applies the filters of CLIENT LIST and CLIENT KILL.
package clientfilter

import (
	"bytes"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/acluser"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// Client holds the properties of a session that filters can test.
type Client struct {
	Remote, Local           string // The connection's addresses.
	Socket                  bool   // The connection uses a Unix socket.
	Name, LibName, LibVer   string
	Grant                   *tenant.Grant
	DB                      int
	Subscribed              bool
	Flags, Capabilities     string // The letters that CLIENT LIST shows.
	AgeSeconds, IdleSeconds int64
}

// Filter holds the filters of CLIENT LIST or CLIENT KILL, which are those of Valkey 9. A session must pass all of
// them. Filters only narrow down the sessions that the caller may see.
type Filter struct {
	// IDs are the arguments of ID in their order, or nil without that filter. A repeated id is stored once, so that it
	// can't inflate the reply.
	IDs []int64
	// named maps the ids of ID and NOT-ID to whether their sessions may pass.
	named  map[int64]bool
	SkipMe bool // The caller must leave out its own session.
	// tests holds the other filters by name. A repeated filter replaces the earlier one, which bounds the work for each
	// session.
	tests map[string]clientTest
}

// clientTest reports whether a session passes one filter.
type clientTest func(s Client) bool

const (
	errClientID     = family.Error("ERR client-id should be greater than 0")
	errClientListID = family.Error("ERR Invalid client ID")
)

// Parse parses the arguments after the subcommand's name. kill is true for CLIENT KILL, which spares its
// caller by default, and has other errors for invalid ids. users are those that the filter USER may name.
func Parse(args [][]byte, kill bool, users acluser.Directory) (f Filter, refusal family.Error) {
	f = Filter{named: map[int64]bool{}, tests: map[string]clientTest{}, SkipMe: kill}
	afterIDs := false
	for len(args) > 0 && refusal == "" {
		word := strings.ToLower(wire.Printable(args[0], 16))
		name, not := strings.CutPrefix(word, "not-")
		words := 2
		switch {
		case len(args) == 1:
			refusal = family.ErrSyntax
		case name == "id":
			words, refusal = f.parseIDs(args, not, kill)
		case word == "skipme" && (wire.IsKeyword(args[1], "yes") || wire.IsKeyword(args[1], "no")):
			f.SkipMe = wire.IsKeyword(args[1], "yes")
		default:
			var test clientTest
			test, refusal = parseCondition(name, not, args[1], users)
			// An empty value may come from an unset variable in a shell script, and must not close every connection.
			matchesNothing := kill && len(args[1]) == 0
			f.tests[word] = func(s Client) bool { return !matchesNothing && test(s) != not }
		}
		if refusal == family.ErrSyntax && afterIDs && !kill {
			refusal = errClientListID // In Redis, every argument after ID is an id.
		}
		args, afterIDs = args[min(words, len(args)):], name == "id"
	}
	return f, refusal
}

// parseIDs parses ID or NOT-ID in args[0] and the numbers that follow. It returns how many arguments that is.
func (f *Filter) parseIDs(args [][]byte, not, kill bool) (words int, refusal family.Error) {
	if !not && f.IDs == nil {
		f.IDs = []int64{}
	}
	for words = 1; words < len(args); words++ {
		id, ok := datatype.ParseInt(args[words])
		switch {
		case !ok && words > 1:
			return words, ""
		case kill && (!ok || id <= 0):
			return words, errClientID
		case !ok:
			return words, errClientListID
		}
		if _, seen := f.named[id]; !seen && !not {
			f.named[id], f.IDs = true, append(f.IDs, id)
		} else if not {
			f.named[id] = false
		}
	}
	return words, ""
}

// parseCondition parses the value of the filter with the given name. not is true if the name had the prefix NOT-. It
// affects only the errors, and the caller negates the test.
func parseCondition(name string, not bool, value []byte, users acluser.Directory) (clientTest, family.Error) {
	// An empty value, which may come from an unset variable in a shell script, doesn't match sessions without a name.
	equals := func(text string) bool { return text != "" && text == string(value) }
	switch name {
	case "addr":
		return func(s Client) bool { return equals(s.Remote) }, ""
	case "laddr":
		return func(s Client) bool { return equals(s.Local) }, ""
	case "ip":
		return func(s Client) bool {
			host, _, err := net.SplitHostPort(s.Remote)
			return err == nil && !s.Socket && equals(host)
		}, ""
	case "name":
		return func(s Client) bool { return equals(s.Name) }, ""
	case "lib-name":
		return func(s Client) bool { return equals(s.LibName) }, ""
	case "lib-ver":
		return func(s Client) bool { return equals(s.LibVer) }, ""
	case "user":
		if !users.Knows(string(value)) {
			return nil, family.Error("ERR No such user '" + wire.Printable(value, 128) + "'")
		}
		own := users.Caller.NamespaceID // Other namespaces, which an admin sees too, may have the same user name.
		return func(s Client) bool {
			g := s.Grant
			return equals(g.TokenID) || equals(acluser.NameOf(g)) && (g.User == "" || g.NamespaceID == own)
		}, ""
	case "type": // The types of replication links match no session.
		kind := strings.ToLower(wire.Printable(value, 16))
		if !slices.Contains([]string{"normal", "pubsub", "master", "primary", "replica", "slave"}, kind) {
			return nil, family.Error("ERR Unknown client type '" + wire.Printable(value, 128) + "'")
		}
		return func(s Client) bool {
			return kind == "normal" && !s.Subscribed || kind == "pubsub" && s.Subscribed
		}, ""
	case "flags":
		return parseLetters(name, not, value, "OSMPxbtRBdcuAUreTIiEN", func(s Client) string { return s.Flags })
	case "capa":
		return parseLetters(name, not, value, "r", func(s Client) string { return s.Capabilities })
	case "db":
		return parseClientDB(not, value)
	case "maxage", "idle":
		if !not {
			return parseClientTime(name, value)
		}
	}
	return nil, family.ErrSyntax
}

// parseLetters parses the filter FLAGS or CAPA. A session passes if the text that of returns has every letter of value.
func parseLetters(name string, not bool, value []byte, known string, of func(Client) string) (clientTest, family.Error) {
	if len(bytes.Trim(value, known)) > 0 {
		filter := "provided"
		if not {
			filter = "NOT-" + strings.ToUpper(name)
		}
		return nil, family.Error("ERR Unknown " + name + " found in the " + filter + " filter: " + wire.Printable(value, 128))
	}
	letters := slices.DeleteFunc([]rune(known), func(r rune) bool { return !bytes.ContainsRune(value, r) })
	return func(s Client) bool {
		has := of(s)
		return !slices.ContainsFunc(letters, func(r rune) bool { return !strings.ContainsRune(has, r) })
	}, ""
}

func parseClientDB(not bool, value []byte) (clientTest, family.Error) {
	name := family.Error("ERR DB")
	if not {
		name = "ERR NOT-DB"
	}
	switch db, refusal := family.ParseDB(value); refusal {
	case "":
		return func(s Client) bool { return s.DB == db }, ""
	case family.ErrDBIndex:
		return nil, name + " number should be between 0 and " + family.Error(strconv.Itoa(store.Databases-1))
	}
	return nil, name + " is not an integer or out of range"
}

// parseClientTime parses the filter MAXAGE or IDLE. Both select the sessions that have reached that many seconds.
func parseClientTime(name string, value []byte) (clientTest, family.Error) {
	switch seconds, ok := datatype.ParseInt(value); {
	case !ok:
		return nil, family.Error("ERR " + name + " is not an integer or out of range")
	case seconds <= 0:
		return nil, family.Error("ERR " + name + " should be greater than 0")
	case name == "idle":
		return func(s Client) bool { return s.IdleSeconds >= seconds }, ""
	default:
		return func(s Client) bool { return s.AgeSeconds >= seconds }, ""
	}
}

// ByAddress returns the filter of CLIENT KILL's old form, which names only the client's address.
func ByAddress(addr []byte) Filter {
	test, _ := parseCondition("addr", false, addr, acluser.Directory{})
	return Filter{tests: map[string]clientTest{"addr": test}}
}

// Passes reports whether a session passes the filters other than IDs and SkipMe, which the caller applies.
func (f *Filter) Passes(id int64, s Client) bool {
	if passes, named := f.named[id]; named && !passes {
		return false
	}
	for _, test := range f.tests {
		if !test(s) {
			return false
		}
	}
	return true
}
