package raftfsm

import (
	"slices"
	"strconv"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/audit"
	"google.golang.org/protobuf/proto"
)

// txn is the transaction in which one command is applied. It also collects the command's writes in a delta, which is
// streamed to the data nodes. If the command is refused, the transaction is discarded, so a command may write first and
// refuse later.
type txn struct {
	reader
	index   uint64 // the command's log index, which is the revision of its changes
	timeMs  int64
	before  uint64 // the state's revision before the command
	revoked int    // rows in the table of revoked token hashes
	counts  *namespaceCounts
	delta   *atollpb.ViewFrame
	// touched lists the changed records for the audit log, in the order of their first change.
	touched []touched
	noted   map[[2]string]int // index into touched by record kind and id; one command can change many tokens
	// details are further lines for the audit log, which stand for no change of a record.
	details []audit.FieldChange
	// creator is the origin of the tokens that the command creates, or nil if no person is behind the command.
	creator      *atollpb.TokenOrigin
	authorizedBy string // Proposal.TokenID
}

// beginTxn starts the transaction of the command at a log index. It works on a copy of s.
func (s *State) beginTxn(index uint64, timeMs int64) *txn {
	return &txn{
		reader: reader{s.db.Fork()}, index: index, timeMs: timeMs, before: s.revision, revoked: s.revoked, counts: s.counts,
		delta: &atollpb.ViewFrame{FromRevision: s.revision, Revision: index, Last: true},
	}
}

// apply applies a proposal's command, and then what follows from its changes for the tokens of people.
func (t *txn) apply(p Proposal) (Result, *Error) {
	if refusal := t.checkNotOutdated(p); refusal != nil {
		return Result{}, refusal
	}
	formatBefore := t.Format()
	if feature.PersonRecords.EnabledAt(formatBefore) {
		t.creator = t.originOfCaller(p) // The command may remove the caller's token.
		t.authorizedBy = p.TokenID
	}
	result, refusal := p.Command.apply(t)
	if refusal != nil || !feature.PersonRecords.EnabledAt(t.Format()) {
		return result, refusal
	}
	if formatBefore == feature.SignIn.Format() {
		t.recoverOrigins()
	}
	t.endTemporaryTokens()
	return result, nil
}

// changed reports whether the command has written anything. Every write to the delta is also noted for the audit log.
func (t *txn) changed() bool { return len(t.touched)+len(t.details) > 0 }

// result returns a Result with only the revision set: the command's log index, or the previous revision if nothing
// changed.
func (t *txn) result() Result {
	if t.changed() {
		return Result{Revision: t.index}
	}
	return Result{Revision: t.before}
}

func (t *txn) insert(table string, record any) { t.db.Put(table, record) }

func (t *txn) delete(table string, record any) { t.db.Delete(table, record) }

// commit ends the transaction, and returns the reader for the new State.
func (t *txn) commit() reader { return reader{t.db.Freeze()} }

// insertBounded adds a record to a table of n records, and returns the table's new size. If the table already had nMax
// records, it drops the first one in the order of index.
func (t *txn) insertBounded(table, index string, record any, n, nMax int) int {
	t.insert(table, record)
	if n < nMax {
		return n + 1
	}
	for oldest := range all[any](t.reader, table, index) {
		t.delete(table, oldest)
		break
	}
	return n
}

// put adds a record to a list. It replaces any earlier record with the same id.
func put[T any, K comparable](list []T, record T, id func(T) K) []T {
	if i := slices.IndexFunc(list, func(r T) bool { return id(r) == id(record) }); i >= 0 {
		list[i] = record
		return list
	}
	return append(list, record)
}

func (t *txn) putCluster(c *atollpb.ClusterInfo) {
	c.ModifiedRevision = t.index
	t.auditChange("cluster", c.ClusterId, t.Cluster(), c)
	t.insert(tableCluster, c)
	t.delta.Cluster = c
	t.beginPastNames()
}

func (t *txn) putNamespace(n *atollpb.Namespace) {
	n.ModifiedRevision = t.index
	n.ModifiedMs = t.timeMs
	old := t.Namespace(n.Id)
	t.auditChange("namespace", number(n.Id), old, n)
	t.noteNameChange(old, n)
	t.counts = t.counts.withChange(old, n)
	t.insert(tableNamespaces, n)
	t.delta.Namespaces = put(t.delta.Namespaces, n, (*atollpb.Namespace).GetId)
}

func (t *txn) removeNamespace(n *atollpb.Namespace) {
	t.auditChange("namespace", number(n.Id), n, nil)
	t.delete(tableNamespaces, n)
	t.delta.RemovedNamespaces = append(t.delta.RemovedNamespaces, n.Id)
}

func (t *txn) putToken(token *atollpb.Token) {
	// After a promotion, this tells a token that the other region has revoked from one that it never had.
	if token.FirstRevision == 0 && t.Cluster().GetRegions() != nil {
		token.FirstRevision = t.Token(token.Id).GetModifiedRevision()
	}
	token.ModifiedRevision = t.index
	t.auditChange("token", token.Id, t.Token(token.Id), token)
	t.insert(tableTokens, token)
	t.delta.Tokens = append(t.delta.Tokens, token)
}

func (t *txn) removeToken(token *atollpb.Token) { t.removeTokenWithCause(token, false) }

// removeTokenWithCause removes a token. deleted is true if the token is removed because its namespace is being deleted.
func (t *txn) removeTokenWithCause(token *atollpb.Token, deleted bool) {
	t.auditChange("token", token.Id, token, nil)
	t.delete(tableTokens, token)
	t.recordRevokedHash(token, deleted)
	t.delta.RemovedTokens = append(t.delta.RemovedTokens, token.Id)
}

func (t *txn) putNode(n *atollpb.Node) {
	n.ModifiedRevision = t.index
	t.auditChange("node", n.Id, t.Node(n.Id), n)
	t.insert(tableNodes, n)
	t.delta.Nodes = put(t.delta.Nodes, n, (*atollpb.Node).GetId)
}

func (t *txn) removeNode(n *atollpb.Node) {
	t.auditChange("node", n.Id, n, nil)
	t.delete(tableNodes, n)
	t.delta.RemovedNodes = append(t.delta.RemovedNodes, n.Id)
}

// putGroup stores a group. Every new epoch passes through here, so this is where it aborts the group's open moves.
func (t *txn) putGroup(g *atollpb.Group) {
	if g.Epoch != t.Group(g.Id).GetEpoch() {
		defer t.abortMovesOf(g.Id)
	}
	g.ModifiedRevision = t.index
	t.auditChange("group", number(uint64(g.Id)), t.Group(g.Id), g)
	t.insert(tableGroups, g)
	t.delta.Groups = put(t.delta.Groups, g, (*atollpb.Group).GetId)
}

func (t *txn) removeGroup(g *atollpb.Group) {
	t.auditChange("group", number(uint64(g.Id)), g, nil)
	t.delete(tableGroups, g)
	t.delta.RemovedGroups = append(t.delta.RemovedGroups, g.Id)
}

func number(id uint64) string { return strconv.FormatUint(id, 10) }

// clone returns a copy of a record that the command may change.
func clone[M proto.Message](m M) M { return proto.CloneOf(m) }
