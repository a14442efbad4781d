package layout

import (
	"fmt"
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// anyOf matches a name that matches one of the space-separated regular expressions completely.
func anyOf(expressions string) *regexp.Regexp {
	return regexp.MustCompile("^(" + strings.Join(strings.Fields(expressions), "|") + ")$")
}

var (
	// directNames reach the real machine without a machine.Machine. A name that ends in "()" is called, and one in "{}" is the type
	// of a literal.
	directNames = anyOf(`
		(os|signal|exec)\..* (syscall|unix)\.\w+\(\) filepath\.(Walk|Glob|EvalSymlinks).* debug\.(Set|FreeOS).*
		net\.(Dial|Lookup|Resolve|DefaultResolver|File|Interface).* net\.Listen(Config|Packet|TCP|UDP|IP|Unix\w*)?\W*
		tls\.(Dial|Listen|LoadX509KeyPair).* http\.(Default(Client|Transport)|ListenAndServe).* http\.(Get|Head|Post|PostForm)\W*
		http\.(Transport|Client)\{\} machine\.Machine\{\}
		vfs\.Default grpc\.(NewClient|Dial|DialContext)\W* minio\.New\W* daemon\.SdNotify\W* memlimit\.From.*
		bbolt\.Open\W* raftboltdb\.New.* raft\.New(FileSnapshotStore|TCPTransport).*
		rpc\.Dial(Raft|Handoff)\W* adminapi\.NewClient\W* metadata\.Begun\W* membership\.ReadIdentity\W*`)

	// harmlessNames are the directNames that are types, constants, pure functions, or facts that are only shown.
	harmlessNames = anyOf(`
		os\.(O_\w+|Err\w+|Is\w+|Mode\w+|File|FileInfo|FileMode|DirEntry|\w+Error|Signal|DevNull|PathSeparator|SameFile|Get(pid|uid|gid|pagesize))\W*
		(syscall|unix)\.(Errno|Signal)\(\)`)

	// dialingFields are the fields that make a literal independent of the real network.
	dialingFields = map[string]string{"http.Transport": "DialContext", "http.Client": "Transport"}
)

// directUse allows some names in a file, or in the folders that a pattern matches.
type directUse struct {
	where string
	names string // Separated by spaces. Empty allows all names.
}

// machineException is a reason to bypass the machine, with the places where it applies.
type machineException struct {
	why  string
	uses []directUse
}

var machineExceptions = []machineException{
	{"It implements the real machine.", []directUse{{"internal/host/machine", ""}}},
	{"Package main hands the real machine to the commands.", []directUse{
		{"cmd/atoll", ""},
	}},
	{"It adapts a library or flock to the machine. The calls run inside Machine.Access, or with the machine's dialer.", []directUse{
		{"cmd/atoll/internal/cli/adminclient.go", "adminapi.NewClient"},
		{"cmd/atoll/internal/ctl/health.go", "adminapi.NewClient"},
		{"cmd/atoll/internal/datadir/datadir.go", "syscall.Flock"},
		{"cmd/atoll/internal/server/enroll.go", "metadata.Begun"},
		{"datanode/backup/s3.go", "minio.New"},
		{"datanode/internal/storage/machinefs", "vfs.Default syscall.Flock"},
		{"metadata/consensus/bolt_file_validation.go", "os.Open raftboltdb.New"},
		{"metadata/consensus/identity.go", "os.ReadFile"},
		{"metadata/consensus/machine_stores.go", "raftboltdb.New raft.NewFileSnapshotStoreWithLogger"},
		{"metadata/internal/signin/provider.go", "http.Transport"},
		{"rpc/adminapi/client.go", "http.Transport"},
		{"rpc/grpc.go", "grpc.NewClient"},
	}},
	{"It reads or changes a setting of the whole process, and only on the real machine.", []directUse{
		{"cmd/atoll/internal/cli/signals.go", "signal.Ignore signal.Ignored signal.NotifyContext"},
		{"cmd/atoll/internal/idlegc/idlegc.go", "debug.FreeOSMemory debug.SetGCPercent debug.SetMemoryLimit"},
		{"cmd/atoll/internal/server/commands.go", "syscall.Umask"},
		{"cmd/atoll/internal/server/memorylimit.go", "memlimit.FromCgroup memlimit.FromSystem debug.SetMemoryLimit"},
		{"cmd/atoll/internal/server/supervisor.go", "daemon.SdNotify"},
		{"cmd/atoll/internal/server/unixsocket.go", "syscall.Umask"},
		{"datanode/resp/gomaxprocs.go", "os.Getenv"},
	}},
	{"It is a fast path that only the real machine takes.", []directUse{
		{"datanode/diskfile/uncache_linux.go", "unix.Fadvise"},
		{"datanode/resp/aio_linux.go", ""},
		{"datanode/resp/rawio_linux.go", "syscall.RawSyscall syscall.Syscall"},
		{"datanode/store/internal/disk/diskread", ""},
		{"internal/host/aio", ""},
	}},
	{"It concerns the processors, memory and limits of the real process, which are not simulated.", []directUse{
		{"cmd/atoll/internal/config/container.go", "filepath.Glob os.Hostname"},
		{"datanode/command/cmd_server.go", "debug.FreeOSMemory"},
		{"datanode/command/internal/observe/info", "os.ReadFile syscall.Getrusage"},
		{"datanode/resp/yield_linux.go", "syscall.Syscall"},
		{"internal/network/connlimit/budget.go", "syscall.Getrlimit"},
	}},
	{"Host names are not simulated. A trusted proxy that is given by its address needs no lookup.", []directUse{
		{"datanode/sessions.go", "net.DefaultResolver"},
	}},
	{"It dials in plain text, for a node without an mtls.Identity. The program's nodes always have one.", []directUse{
		{"datanode/internal/forwarding/handoff/conns.go", "rpc.DialHandoff"},
		{"metadata/consensus/transport.go", "rpc.DialRaft"},
		{"rpc/mux.go", "net.Dialer"},
	}},
	{"It only reads a file that the operator supplies: configuration, secrets or certificates.", []directUse{
		{"cmd/atoll/internal/config/textfile.go", "os.Open os.Stat"},
		{"rpc/tlsfiles", "os.ReadFile"},
	}},
	{"It is an offline tool that only reads the directory of a stopped node.", []directUse{
		{"datanode/membership/identity.go", "os.ReadFile"},
		{"datanode/verify.go", "os.Stat os.ReadDir vfs.Default machine.Machine membership.ReadIdentity"},
		{"metadata/consensus/offline_state_recovery.go", "os.Stat machine.Machine"},
		{"metadata/consensus/verify_directory.go", "os.Stat os.ReadDir os.ReadFile machine.Machine"},
		{"rpc/mtls/verify_identity_files.go", "os.ReadDir os.ReadFile"},
	}},
	{"It is an operator's command that uses its own input, output or temporary files.", []directUse{
		{"cmd/atoll/internal/cli/login.go", "os.Stat os.MkdirAll os.ReadFile atomicfile.Write adminapi.NewClient"},
		{"cmd/atoll/internal/commands/man.go", "os.MkdirAll"},
		{"cmd/atoll/internal/ctl", "os.Stat os.Lstat os.ReadDir os.Open os.OpenFile os.Remove filepath.WalkDir atomicfile.Write"},
		{"cmd/atoll/internal/transfer", "os.Stat os.TempDir os.CreateTemp os.Remove os.Rename atomicfile.SyncDir"},
		{"datanode/importer", "os.Stat os.Open os.DirFS os.CreateTemp os.Remove"},
		{"metadata/consensus/admin_token_recovery.go", "os.OpenFile"},
	}},
	{"It needs a real terminal or browser.", []directUse{
		{"cmd/atoll/internal/ctl/login.go", "exec.LookPath exec.Command"},
		{"cmd/atoll/internal/ctl/redis_cli.go", "os.UserHomeDir"},
		{"cmd/atoll/internal/ctl/top_screen.go", "signal.Notify signal.Stop unix.Poll"},
		{"cmd/atoll/prompt/history.go", "os.Open atomicfile.Write"},
	}},
	{"The load generator measures real machines.", []directUse{
		{"cmd/atoll/loadgen", ""},
	}},
	{"It is a build tool, and no part of the program.", []directUse{
		{"deploy/internal/imagefile", ""},
	}},
}

// TestDirectCalls requires that server code reaches its surroundings through a machine.Machine. A direct call would escape the faults of
// a simulation, and a killed node's goroutines could use it to damage the files of their successor.
func TestDirectCalls(t *testing.T) {
	tree, err := readRepository()
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range checkDirectCalls(tree, machineExceptions) {
		t.Error(bad)
	}
}

// checkDirectCalls reports the direct calls that have no exception, and the exceptions that nothing needs.
func checkDirectCalls(t *tree, exceptions []machineException) (bad []string) {
	var allowed []directUse // Each has at most one name.
	for _, e := range exceptions {
		for _, use := range e.uses {
			for name := range strings.SplitSeq(use.names, " ") {
				allowed = append(allowed, directUse{use.where, name})
			}
		}
	}
	needed := make([]bool, len(allowed))
	wrappers := realWrappers(t)
	for _, s := range t.sources {
		if s.test || s.generated || isSupport(s.folder) || matches("integration/...", s.folder) {
			continue
		}
		s.eachDirectName(wrappers, func(at ast.Node, name string) {
			i := slices.IndexFunc(allowed, func(use directUse) bool { return use.allows(s, name) })
			if i < 0 {
				bad = append(bad, fmt.Sprintf("%s: %s bypasses the node's machine.Machine", s.fset.Position(at.Pos()), name))
			} else {
				needed[i] = true
			}
		})
	}
	for i, use := range allowed {
		if !needed[i] {
			bad = append(bad, fmt.Sprintf("%s: the exception %q is unused", use.where, use.names))
		}
	}
	return bad
}

func (u directUse) allows(s source, name string) bool {
	if u.names != "" && u.names != name {
		return false
	}
	return u.where == s.name || matches(u.where, s.folder)
}

// realWrappers returns the functions that imply the real machine, such as atomicfile.Write. Each has a twin that takes a Machine, and
// whose name ends in "On".
func realWrappers(t *tree) map[string]bool {
	wrappers := map[string]bool{}
	isMachine := func(parameter *ast.Field) bool {
		typ, ok := parameter.Type.(*ast.SelectorExpr)
		return ok && typ.Sel.Name == "Machine"
	}
	for _, s := range t.sources {
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || !slices.ContainsFunc(f.Type.Params.List, isMachine) {
				continue
			}
			if name, ok := strings.CutSuffix(f.Name.Name, "On"); ok {
				wrappers[s.file.Name.Name+"."+name] = true
			}
		}
	}
	return wrappers
}

// eachDirectName calls found for each use of one of directNames or wrappers, except inside the wrappers themselves.
func (s source) eachDirectName(wrappers map[string]bool, found func(at ast.Node, name string)) {
	packages := s.importedNames()
	ast.PreorderStack(s.file, nil, func(n ast.Node, stack []ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return n.Recv != nil || !wrappers[s.file.Name.Name+"."+n.Name.Name]
		case *ast.SelectorExpr:
			x, ok := n.X.(*ast.Ident)
			if !ok || packages[x.Name] == "" {
				return true
			}
			name := packages[x.Name] + "." + n.Sel.Name
			use := name + useSuffix(n, stack[len(stack)-1], dialingFields[name])
			if wrappers[name] || directNames.MatchString(use) && !harmlessNames.MatchString(use) {
				found(n, name)
			}
		}
		return true
	})
}

var majorVersion = regexp.MustCompile(`(-go)?/v\d+$`)

// importedNames maps the name that a file uses for each imported package to the package's own name.
func (s source) importedNames() map[string]string {
	names := map[string]string{}
	for i, imported := range s.imports() {
		own := strings.ReplaceAll(path.Base(majorVersion.ReplaceAllString(imported, "")), "-", "")
		if alias := s.file.Imports[i].Name; alias != nil {
			names[alias.Name] = own
		} else {
			names[own] = own
		}
	}
	return names
}

// useSuffix returns "()" if name is called, and "{}" if it is the type of a literal that doesn't set dialingField.
func useSuffix(name ast.Expr, parent ast.Node, dialingField string) string {
	setsField := func(element ast.Expr) bool {
		pair, ok := element.(*ast.KeyValueExpr)
		return ok && fmt.Sprint(pair.Key) == dialingField
	}
	switch parent := parent.(type) {
	case *ast.CallExpr:
		if parent.Fun == name {
			return "()"
		}
	case *ast.CompositeLit:
		if parent.Type == name && !slices.ContainsFunc(parent.Elts, setsField) {
			return "{}"
		}
	}
	return ""
}

func TestDirectCallsCanFail(t *testing.T) {
	const header = `package a
import ("crypto/tls"; "net"; "net/http"; "os"; system "os"; "os/signal"; "path/filepath"; "syscall"; "x/atomicfile"; "x/machine"; "x/v2/vfs")
var _ = `
	const wrapper = `package atomicfile
import "x/machine"
func Write() { WriteOn(machine.Machine{}) }
func WriteOn(m machine.Machine) {}`
	tests := []struct {
		code    string
		allowed []directUse
		want    string // part of the one message; empty when the code is fine
	}{
		{"os.Rename(a, b)", nil, "os.Rename bypasses"},
		{"os.Exit", nil, "os.Exit bypasses"},
		{"system.Remove(a)", nil, "os.Remove bypasses"},
		{"m.OpenFile(a, os.O_RDWR, 0)", nil, ""},
		{"new(net.Dialer)", nil, "net.Dialer bypasses"},
		{"net.Listen(a, b)", nil, "net.Listen bypasses"},
		{"net.Listener(nil)", nil, ""},
		{"net.LookupHost(a)", nil, "net.LookupHost bypasses"},
		{"tls.Dialer{}", nil, "tls.Dialer bypasses"},
		{"http.DefaultClient", nil, "http.DefaultClient bypasses"},
		{"http.Client{}", nil, "http.Client bypasses"},
		{"http.Client{Transport: &http.Transport{}}", nil, "http.Transport bypasses"},
		{"http.Transport{DialContext: m.Dial}", nil, ""},
		{"signal.Notify(c)", nil, "signal.Notify bypasses"},
		{"filepath.WalkDir(a, f)", nil, "filepath.WalkDir bypasses"},
		{"syscall.Umask(0)", nil, "syscall.Umask bypasses"},
		{"f(syscall.ENOSPC)", nil, ""},
		{"vfs.Default.Remove(a)", nil, "vfs.Default bypasses"},
		{"atomicfile.Write()", nil, "atomicfile.Write bypasses"},
		{"atomicfile.WriteOn(m)", nil, ""},
		{"atomicfile.WriteOn(machine.Machine{})", nil, "machine.Machine bypasses"},
		{"os.Exit", []directUse{{"datanode/...", ""}}, ""},
		{"f(os.Exit, os.Remove)", []directUse{{"datanode/a.go", "os.Exit"}}, "os.Remove bypasses"},
		{"os.Exit", []directUse{{"datanode/a.go", "os.Exit os.Remove"}}, `"os.Remove" is unused`},
	}
	for _, tt := range tests {
		t.Run(tt.code, func(t *testing.T) {
			tree, err := readTree(fstest.MapFS{"datanode/a.go": {Data: []byte(header + tt.code)}, "rpc/atomicfile/a.go": {Data: []byte(wrapper)}})
			if err != nil {
				t.Fatal(err)
			}
			bad := checkDirectCalls(tree, []machineException{{uses: tt.allowed}})
			switch {
			case tt.want == "" && len(bad) != 0:
				t.Errorf("found %q in code that is fine", bad)
			case tt.want != "" && (len(bad) != 1 || !strings.Contains(bad[0], tt.want)):
				t.Errorf("found %q, want one message with %q", bad, tt.want)
			}
		})
	}
}
