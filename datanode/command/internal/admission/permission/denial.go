package permission

import "strings"

// Reason says what a client was not allowed to use.
type Reason uint8

// The reasons for a denial. All but AllKeys, AllChannels and Prefix are Redis'.
const (
	Allowed Reason = iota
	Command
	Key
	Channel
	AllKeys     // The command needs all keys, and the rules allow only some.
	AllChannels // The same for channels.
	Auth        // The secret or the user name was wrong.
	Prefix      // A search index covers keys that the rules don't allow.
)

// Denial is the result of a check. The zero value means that the call is allowed.
type Denial struct {
	Reason Reason
	Object string // The command, key or channel. A long one is truncated.
}

// objectBytesMax bounds the part of a key or channel that a Denial retains.
const objectBytesMax = 256

func truncate[T string | []byte](text T, bytesMax int) string {
	return strings.Clone(string(text[:min(len(text), bytesMax)]))
}

// texts holds the wording for each reason. A "%" stands for the denial's object. Denials by a token's role have the same
// wording, which releases have fixed: the replies are those of Redis 7.0, and ACL DRYRUN answers as Redis 7.2 does.
var texts = [...]struct{ logged, reply, dryRun string }{
	Command:     {"command", "run the '%' command", "run the '%' command"},
	Key:         {"key", "access one of the keys used as arguments", "access the '%' key"},
	Channel:     {"channel", "access one of the channels used as arguments", "access the '%' channel"},
	AllKeys:     {"key", "access all keys, as the '%' command does", "access all keys, as the '%' command does"},
	AllChannels: {"channel", "access all channels, as the '%' command does", "access all channels, as the '%' command does"},
	Prefix:      {logged: "key", reply: "access all keys that the index covers"},
	Auth:        {logged: "auth"},
}

func (d Denial) format(prefix, text string) string {
	if d.Reason == Allowed {
		return ""
	}
	return prefix + strings.Replace(text, "%", d.Object, 1)
}

// Reply returns the error reply for a client, or "" if the call is allowed.
func (d Denial) Reply() string {
	return d.format("NOPERM this user has no permissions to ", texts[d.Reason].reply)
}

// DryRunReply returns the explanation of ACL DRYRUN, or "" if the call is allowed.
func (d Denial) DryRunReply(user string) string {
	return d.format("User "+user+" has no permissions to ", texts[d.Reason].dryRun)
}
