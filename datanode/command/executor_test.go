package command_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

func TestConnectionCommands(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, "")
	exectest.Play(t, b, s, []exectest.Exchange{
		{"PING hi", "-NOAUTH Authentication required.\r\n"},
		{"GET", "-ERR wrong number of arguments for 'get' command\r\n"},
		{"foo", "-ERR unknown command 'foo', with args beginning with: \r\n"},
		{"MIGRATE masters x", "-ERR unknown command 'MIGRATE', with args beginning with: 'masters' 'x' \r\n"},
		{"AUTH", "-ERR wrong number of arguments for 'auth' command\r\n"},
		{"AUTH a b c", "-ERR syntax error\r\n"},
		{"AUTH nope", "-WRONGPASS invalid username-password pair or user is disabled.\r\n"},
		{"AUTH b a-write-secret", "-WRONGPASS invalid username-password pair or user is disabled.\r\n"},
		{"HELLO", "-NOAUTH HELLO must be called with…"},
		{"HELLO 4", "-NOPROTO unsupported protocol version\r\n"},
		{"HELLO x", "-ERR Protocol version is not an integer or out of range\r\n"},
		{"HELLO 2 AUTH a", "-ERR Syntax error in HELLO option 'AUTH'\r\n"},
		{"HELLO 3 AUTH default nope", "-WRONGPASS invalid username-password pair or user is disabled.\r\n"},
		{"AUTH a a-write-secret", "+OK\r\n"},
		{"NAMESPACE CURRENT", "$1\r\na\r\n"},
		{"AUTH default b-write-secret", "+OK\r\n"},
		{"NAMESPACE CURRENT", "$1\r\nb\r\n"},
		{"PING", "+PONG\r\n"},
		{"PING hi", "$2\r\nhi\r\n"},
		{"PING a b", "-ERR wrong number of arguments for 'ping' command\r\n"},
		{"SELECT a", "-ERR value is not an integer or out of range\r\n"},
		{"SELECT 16", "-ERR DB index is out of range\r\n"},
		{"SELECT 3", "+OK\r\n"},
		{"CLIENT GETNAME", "$-1\r\n"},
		{"CLIENT SETNAME x", "+OK\r\n"},
		{"CLIENT GETNAME", "$1\r\nx\r\n"},
		{"CLIENT SETINFO lib-name go-redis", "+OK\r\n"},
		{"CLIENT MAINT_NOTIFICATIONS ON", "-ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP.\r\n"},
		{"CLIENT TRACKING ON OPTIN", "+OK\r\n"},
		{"CLIENT", "-ERR wrong number of arguments for 'client' command\r\n"},
		{"CLIENT KILL FOO bar", "-ERR syntax error\r\n"},
		{"CLIENT LIST", "$…"},
		{"CLUSTER INFO", "-ERR This instance has cluster support disabled\r\n"},
		{"READONLY", "-ERR This instance has cluster support disabled\r\n"},
		{"SHUTDOWN", "-ERR admin permission required to perform the command\r\n"},
		{"NAMESPACE GET *", "-ERR admin permission required to perform the command\r\n"},
		{"CONFIG GET save", "*2\r\n$4\r\nsave\r\n$0\r\n\r\n"},
		{"COMMAND GETKEYS mset a 1 b 2", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"},
		{"COMMAND INFO nope", "*1\r\n$-1\r\n"},
		{"HELLO 3 AUTH a a-write-secret SETNAME y", "%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n…"},
		{"CLIENT GETNAME", "$1\r\ny\r\n"},
		{"GET nokey", "_\r\n"},
		{"RESET", "+RESET\r\n"},
		{"GET nokey", "-NOAUTH Authentication required.\r\n"},
		{"QUIT", "+OK\r\n"},
	})
	if closing, _ := s.Closing(); !closing {
		t.Error("QUIT leaves the connection open")
	}
}

func TestPipelineIsAnsweredInOrder(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, "")
	got := b.Pipeline(t, s,
		[]string{"GET", "k"}, []string{"AUTH", commandtest.AWriteSecret}, []string{"SET", "k", "v"}, []string{"GET", "k"},
		[]string{"PING"}, []string{"nope"}, []string{"SELECT", "1"}, []string{"GET", "k"}, []string{"SELECT", "0"},
		[]string{"FLUSHALL"}, []string{"GET", "k"}, []string{"INCR", "n"}, []string{"INCR", "n"})
	want := "-NOAUTH Authentication required.\r\n+OK\r\n+OK\r\n$1\r\nv\r\n+PONG\r\n-ERR unknown command 'nope', with args beginning with: \r\n" +
		"+OK\r\n$-1\r\n+OK\r\n+OK\r\n$-1\r\n:1\r\n:2\r\n"
	if got != want {
		t.Errorf("answered %q, want %q", got, want)
	}
}

func TestClientReply(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	got := b.Pipeline(t, s, []string{"CLIENT", "REPLY", "SKIP"}, []string{"PING", "1"}, []string{"PING", "2"},
		[]string{"CLIENT", "REPLY", "OFF"}, []string{"PING", "3"}, []string{"SELECT", "0"}, []string{"CLIENT", "REPLY", "ON"}, []string{"PING", "4"})
	if want := "$1\r\n2\r\n+OK\r\n$1\r\n4\r\n"; got != want {
		t.Errorf("answered %q, want %q", got, want)
	}
}

func TestOpenDefaultNamespace(t *testing.T) {
	b := commandtest.New(t)
	s := b.Registry.Open(command.Peer{Loopback: true}, 0, b.Env.Clock(), nil)
	exectest.Play(t, b, s, []exectest.Exchange{
		{"NAMESPACE CURRENT", "$11\r\n__namespace\r\n"},
		{"SET k v", "+OK\r\n"},
		{"NAMESPACE GET *", "-ERR admin permission required to perform the command\r\n"},
		{"AUTH nope", "-WRONGPASS invalid username-password pair or user is disabled.\r\n"},
		{"GET k", "$1\r\nv\r\n"},
		{"AUTH admin-secret", "+OK\r\n"},
		{"NAMESPACE GET a", "$13\r\nt-a-ro,t-a-rw\r\n"},
		{"NAMESPACE GET x", "$-1\r\n"},
		{"NAMESPACE GET *", "*6\r\n$11\r\n__namespace\r\n…"},
		{"RESET", "+RESET\r\n"},
		{"NAMESPACE CURRENT", "$11\r\n__namespace\r\n"},
	})
}

// TestPingReportsDamageToLocalClients: a client on the same host gets DAMAGED even without a token. A remote client gets NOAUTH.
func TestPingReportsDamageToLocalClients(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{SentinelToken: true}) // otherwise PING needs no token
	near := b.Registry.Open(command.Peer{SameHost: true}, 0, b.Env.Clock(), nil)
	open := b.Registry.Open(command.Peer{SameHost: true, Loopback: true}, 0, b.Env.Clock(), nil)
	far := b.Registry.Open(command.Peer{}, 0, b.Env.Clock(), nil)
	exectest.Play(t, b, open, []exectest.Exchange{{"PING", "+PONG\r\n"}})
	for _, s := range []*command.Session{near, far} {
		exectest.Play(t, b, s, []exectest.Exchange{{"PING", "-NOAUTH Authentication required.\r\n"}})
	}
	b.Node.Data.SetReadOnlyIfCorrupt(store.Damage{Err: store.ErrDamage})
	exectest.Play(t, b, near, []exectest.Exchange{{"PING", "-DAMAGED …"}, {"GET k", "-NOAUTH Authentication required.\r\n"}})
	exectest.Play(t, b, open, []exectest.Exchange{{"PING", "-DAMAGED …"}, {"GET k", "$-1\r\n"}})
	exectest.Play(t, b, far, []exectest.Exchange{{"PING", "-NOAUTH Authentication required.\r\n"}})
}

func TestRevocationEndsTheSession(t *testing.T) {
	b := commandtest.New(t)
	tests := []struct {
		name   string
		change *atollpb.ViewFrame
		ends   bool
	}{
		{"another token", &atollpb.ViewFrame{Tokens: []*atollpb.Token{commandtest.Token("t-b-rw", commandtest.BID, "other", atollpb.Role_ROLE_READ_WRITE)}}, false},
		{"removed", &atollpb.ViewFrame{RemovedTokens: []string{"t-a-rw"}}, true},
		{"secret replaced", &atollpb.ViewFrame{Tokens: []*atollpb.Token{commandtest.Token("t-a-rw", commandtest.AID, "other", atollpb.Role_ROLE_READ_WRITE)}}, true},
		{"namespace deleted", &atollpb.ViewFrame{Namespaces: []*atollpb.Namespace{{Id: commandtest.AID, Name: "a", State: atollpb.NamespaceState_NAMESPACE_STATE_DELETED}}}, true},
	}
	revision := uint64(100)
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			revision += 10
			b.InstallView(t, commandtest.FullView(revision))
			s := b.Session(t, commandtest.AWriteSecret)
			tt.change.FromRevision, tt.change.Revision, tt.change.Last = revision, revision+1, true
			b.InstallView(t, tt.change)
			if s.CredentialsValid(b.Node.Views.Current(), b.Env.NowMS()) == tt.ends {
				t.Errorf("Holds is %v", !tt.ends)
			}
			got := b.Do(t, s, "GET", "k")
			closing, _ := s.Closing()
			if closing != tt.ends || strings.HasPrefix(got, "-NOAUTH") != tt.ends {
				t.Errorf("answered %q, closing %v, want an end: %v", got, closing, tt.ends)
			}
		})
	}
}

func TestNamespaceCommands(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AdminSecret)
	for status, want := range map[command.NamespaceStatus]string{
		command.NamespaceOK:          "+OK\r\n",
		command.NamespaceExists:      "-ERR the namespace already exists\r\n",
		command.NamespaceTokenExists: "-ERR the token already exists\r\n",
		command.NamespaceNotFound:    "-ERR the namespace was not found\r\n",
		command.NamespaceForbidden:   "-ERR forbidden to add the default namespace\r\n",
		command.NamespaceInvalid:     "-ERR name has a space\r\n",
	} {
		b.Node.OnNamespaces = func(command.NamespaceCall) (command.NamespaceResult, error) {
			return command.NamespaceResult{Status: status, Message: "name has a space"}, nil
		}
		exectest.Play(t, b, s, []exectest.Exchange{{"NAMESPACE ADD x secret", want}})
	}
	b.Node.OnNamespaces = func(command.NamespaceCall) (command.NamespaceResult, error) {
		return command.NamespaceResult{}, command.ErrRevoked
	}
	const revoked = "-NOAUTH this connection's token was revoked or has expired, or its namespace was deleted\r\n"
	exectest.Play(t, b, s, []exectest.Exchange{{"NAMESPACE ADD x secret", revoked}, {"CONFIG SET notify-keyspace-events KEA", revoked}})
	n := len(b.Node.Calls)
	exectest.Play(t, b, s, []exectest.Exchange{
		{"NAMESPACE ADD __namespace s", "-ERR forbidden to add the default namespace\r\n"},
		{"NAMESPACE DEL __namespace", "-ERR forbidden to delete the default namespace\r\n"},
		{"NAMESPACE ADD x", "-ERR wrong number of arguments for 'namespace|add' command\r\n"},
		{"NAMESPACE FOO", "-ERR unknown subcommand 'FOO'. Try NAMESPACE HELP.\r\n"},
		{"REPLICAOF NO ONE", "-ERR REPLICAOF NO ONE is not supported: change the primary with `atoll group set-primary`\r\n"},
		{"REPLICAOF 127.0.0.1 1", "-ERR 127.0.0.1:1 is not the client address of a registered node: to copy and follow a Redis or Kvrocks, use `atoll import`; to add a replica, start `atoll data --join`\r\n"},
		{"SLAVEOF 127.0.0.1 6379", "-ERR this node can't be its own replica\r\n"},
	})
	if len(b.Node.Calls) != n {
		t.Error("a refused change reached the leader")
	}

	// The metadata leader receives the caller's token ID and address.
	b.Node.OnNamespaces, s.Peer.Remote = nil, "10.0.0.1:5"
	exectest.Play(t, b, s, []exectest.Exchange{{"NAMESPACE DEL x", "+OK\r\n"}})
	if asked := b.Node.Calls[n:]; len(asked) != 1 || asked[0].TokenID != "t-admin" || asked[0].Client != "10.0.0.1:5" {
		t.Errorf("asked by %+v", asked)
	}
}

// TestPanicInAPlan: a panic while a batch is planned reaches only that connection, and releases the store handle, so that the node can
// still change its role.
func TestPanicInAPlan(t *testing.T) {
	bad := family.Spec{Name: "bad", Arity: 1, Flags: family.FlagReadOnly, Scope: family.ScopeTenant, Run: func(*family.Ctx) {},
		More: func([][]byte) family.Flags { panic("broken") }}
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), bad), command.Limits{})
	s := b.Session(t, commandtest.AWriteSecret)
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the panic is lost")
			}
		}()
		b.Do(t, s, "BAD")
	}()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		b.Node.Data.StopWrites(store.Quiesced)
	}()
	select {
	case <-stopped:
	case <-time.After(time.Minute):
		t.Fatal("a lease is held") // Fatal, because the store can't be closed either
	}
}
