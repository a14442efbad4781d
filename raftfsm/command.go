package raftfsm

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc"
)

// CommandBytesMax bounds one encoded command: raft-boltdb slows down with larger payloads.
const CommandBytesMax = 512 << 10

// Size limits of a Proposal's string fields, in bytes.
const (
	RequestIDBytesMax = 128
	ActorBytesMax     = 128 // for Actor and Source together
)

// Command is one metadata change. The commands of this package are its only implementations.
type Command interface {
	// encodeOrDecode encodes or decodes the command's payload.
	encodeOrDecode(*fields)
	// apply changes the state, or returns a refusal and the zero Result. After a refusal, all of its changes are rolled
	// back.
	apply(*txn) (Result, *Error)
}

// Proposal is a command together with the details of the request that caused it.
type Proposal struct {
	Command Command
	// RequestID makes retries idempotent for as long as the state remembers the id (the last RequestsMax changes). An
	// empty id is never remembered.
	RequestID string
	Digest    Digest // digest of the caller's request
	TimeMs    int64  // Unix milliseconds of the proposer's clock
	Actor     string // who asked: a token id, a node id, a person or "control"; without spaces
	Source    string // network address that the request came from, or empty
	// TokenID is the token that authorized the request, the ID of a SignInGrant, or empty. The command is refused with
	// CodeUnauthorized if that token or grant is no longer valid.
	TokenID string
}

// Digest distinguishes different requests that use the same request id. It covers the caller's request rather than the
// command, because the proposer adds random ids and secrets to the command. The zero value means no request.
type Digest [sha256.Size]byte

// DigestOf returns the digest of a request's parts.
func DigestOf(parts ...string) Digest {
	h := sha256.New()
	for _, part := range parts { // the length prefix makes the encoding unambiguous
		h.Write(binary.AppendUvarint(nil, uint64(len(part))))
		h.Write([]byte(part))
	}
	return Digest(h.Sum(nil))
}

// Result describes the effect of an applied command.
type Result struct {
	// Revision is a metadata revision that includes the command's effect. It is the command's own log index, or the
	// previous revision if the command changed nothing.
	Revision    uint64
	NamespaceID uint64   // the namespace that the command created or changed
	TokenIDs    []string // the tokens that the command created
	// Repeated is set if an earlier proposal with the same request id was applied. The time and random ids of that
	// earlier proposal are in effect, not those of the retry.
	Repeated bool
}

func (r *Result) encodeOrDecode(f *fields) {
	f.u64(&r.Revision)
	f.u64(&r.NamespaceID)
	list(f, &r.TokenIDs, f.str)
	f.boolean(&r.Repeated)
}

// entry is one row of the command table.
type entry struct {
	id uint64
	// needs[v-1] is the format version that the cluster must have before version v of the command may be written. Every
	// version can always be read.
	needs []uint64
	make  func() Command
}

// newestVersion returns the newest version of the command that a cluster with this format version can read, or 0 if there is
// none.
func (e entry) newestVersion(format uint64) uint64 {
	for version := len(e.needs); version > 0; version-- {
		if e.needs[version-1] <= format {
			return uint64(version)
		}
	}
	return 0
}

// commandTable lists every command. The ids and the lists of required format versions are append-only, because running
// clusters have them in their logs, and a node stops when it meets a command that it doesn't know.
func commandTable() []entry {
	return []entry{
		{1, []uint64{1, 2, 5}, func() Command { return new(InitCluster) }},
		{2, []uint64{1, 5, 5}, func() Command { return new(SetMetadataNodes) }},
		{3, createNamespaceFormats(), func() Command { return new(CreateNamespace) }},
		{4, updateNamespaceFormats(), func() Command { return new(UpdateNamespace) }},
		{5, []uint64{1, 1}, func() Command { return new(DeleteNamespace) }},
		{6, []uint64{1, 1, 2, 4, 5, 6}, func() Command { return new(CreateToken) }},
		{7, []uint64{1, 1}, func() Command { return new(RevokeToken) }},
		{8, []uint64{1}, func() Command { return new(ReplaceTokens) }},
		{9, []uint64{1, 1, 2, 3, 4, 5, 5}, func() Command { return new(RegisterNode) }},
		{10, []uint64{1}, func() Command { return new(RemoveNode) }},
		{11, []uint64{1}, func() Command { return new(ReportPurged) }},
		{12, []uint64{1}, func() Command { return new(DropTombstones) }},
		{13, []uint64{1, 1}, func() Command { return new(BeginEpoch) }},
		{14, []uint64{1}, func() Command { return new(BeginPromotion) }},
		{15, []uint64{1}, func() Command { return new(CompletePromotion) }},
		{16, []uint64{1}, func() Command { return new(AbortPromotion) }},
		{17, []uint64{1, 1, 5}, func() Command { return new(ForcePromotion) }},
		{18, []uint64{1, 4}, func() Command { return new(UndeleteNamespace) }},
		{19, []uint64{1}, func() Command { return new(PurgeNamespace) }},
		{20, []uint64{1}, func() Command { return new(EndGrace) }},
		{21, []uint64{1}, func() Command { return new(RotateToken) }},
		{22, []uint64{1, 4}, func() Command { return new(UpdateToken) }},
		{23, []uint64{1, 1, 5}, func() Command { return new(RestoreCluster) }},
		{24, []uint64{1}, func() Command { return new(SetAuthority) }},
		{25, []uint64{1, 3}, func() Command { return new(CreateInvite) }},
		{26, []uint64{1}, func() Command { return new(UseInvite) }},
		{27, []uint64{1}, func() Command { return new(DeleteInvite) }},
		{28, []uint64{1}, func() Command { return new(EnrollNode) }},
		{29, []uint64{1, 1, 2, 4, 5}, func() Command { return new(BeginFromSave) }},
		{30, []uint64{1}, func() Command { return new(RecordRefusals) }},
		{31, []uint64{1}, func() Command { return new(BeginAuthority) }},
		{32, []uint64{1}, func() Command { return new(ProveAuthority) }},
		{33, []uint64{1}, func() Command { return new(FinishAuthority) }},
		{34, []uint64{1}, func() Command { return new(RaiseFormat) }}, // the proposer first checks that every node supports it
		{35, []uint64{2, 5}, func() Command { return new(UpdateCluster) }},
		{36, []uint64{2}, func() Command { return new(RecordFlushes) }},
		{37, []uint64{2, 5}, func() Command { return new(ChangeGroup) }},
		{38, []uint64{2, 3, 5}, func() Command { return new(ConfigureGroup) }},
		{39, []uint64{2}, func() Command { return new(ConfigureMember) }},
		{40, []uint64{2, 3, 4, 4}, func() Command { return new(RestoreNamespace) }},
		{41, []uint64{2}, func() Command { return new(RecordWrittenBack) }},
		{42, []uint64{2, 5}, func() Command { return new(ScheduleBackups) }},
		{43, []uint64{3}, func() Command { return new(CreateGroup) }},
		{44, []uint64{3}, func() Command { return new(RemoveGroup) }},
		{47, []uint64{3, 5}, func() Command { return new(RequestMoves) }},
		{48, []uint64{3}, func() Command { return new(CancelMoves) }},
		{49, []uint64{3}, func() Command { return new(OpenMove) }},
		{50, []uint64{3}, func() Command { return new(AbortMove) }},
		{51, []uint64{3}, func() Command { return new(ChangeMove) }},
		{52, []uint64{3, 4}, func() Command { return new(AssignNamespace) }},
		{53, []uint64{3}, func() Command { return new(RecordAccess) }},
		{54, []uint64{4}, func() Command { return new(RecordRequest) }},
		{55, []uint64{4}, func() Command { return new(SetMoveRate) }},
		{56, []uint64{4}, func() Command { return new(ClaimGroup) }},
		{57, []uint64{4}, func() Command { return new(SettleNamespaces) }},
		{58, []uint64{4, 5, 5}, func() Command { return new(SetSignInRule) }},
		{59, []uint64{4}, func() Command { return new(RemoveSignInRule) }},
		{60, []uint64{4}, func() Command { return new(ReserveShardID) }},
		{61, []uint64{4}, func() Command { return new(RequestReshard) }},
		{62, []uint64{4}, func() Command { return new(RequestSplit) }},
		{63, []uint64{4}, func() Command { return new(UpdateReshard) }},
		{64, []uint64{5}, func() Command { return new(BeginSession) }},
		{65, []uint64{5}, func() Command { return new(EndSession) }},
		{66, []uint64{5}, func() Command { return new(RevokePerson) }},
		{67, []uint64{5}, func() Command { return new(RecordVerifyingIssuer) }},
		{68, []uint64{5}, func() Command { return new(BeginTerm) }},
		{69, []uint64{5}, func() Command { return new(RecordWitness) }},
		{70, []uint64{5}, func() Command { return new(ConfirmArrivals) }},
		{80, []uint64{5}, func() Command { return new(BeginRegionSwitch) }},
		{81, []uint64{5}, func() Command { return new(MoveRegionVotes) }},
		{82, []uint64{5}, func() Command { return new(AbortRegionSwitch) }},
		{83, []uint64{5}, func() Command { return new(FinishRegionSwitch) }},
		{84, []uint64{5}, func() Command { return new(RepeatRevocations) }},
		{85, []uint64{5}, func() Command { return new(RecordLostChanges) }},
		{86, []uint64{5}, func() Command { return new(DismissLostChanges) }},
	}
}

// codec holds the command table by id and by type.
type codec struct {
	byID   map[uint64]entry
	byType map[reflect.Type]entry
}

func newCodec() *codec {
	c := &codec{byID: map[uint64]entry{}, byType: map[reflect.Type]entry{}}
	for _, e := range commandTable() {
		c.byID[e.id] = e
		c.byType[reflect.TypeOf(e.make())] = e
	}
	return c
}

// Encode encodes a proposal for the Raft log, in a form that every release supporting the cluster's format version can
// read. It fails for an unknown command type or an oversized envelope field, with CodeUpgradePending if the command
// needs a later format version, with CodeUnauthorized if the proposal's token is not valid in the local state, and with
// ErrCommandTooLarge.
func (f *FSM) Encode(p Proposal) ([]byte, error) {
	state := f.State()
	// This command creates the cluster, so there are no older nodes to stay compatible with.
	if _, ok := p.Command.(beginning); ok {
		return f.codec.encode(p, rpc.FormatNewest)
	}
	// A claim with segments proves that all nodes have read their format version.
	if c, ok := p.Command.(*RecordWitness); ok && len(c.Claim.GetSegments()) > 0 {
		return f.codec.encode(p, max(state.Format(), feature.Lineage.Format()))
	}
	if refusal := cmp.Or(state.CheckToken(p.TokenID, p.TimeMs), state.checkFormat(p.Command)); refusal != nil {
		return nil, refusal
	}
	return f.codec.encode(p, state.Format())
}

// Decode reads what Encode wrote. It returns an error that wraps ErrUnknownCommand or ErrCorruptCommand.
func (f *FSM) Decode(data []byte) (Proposal, error) {
	return f.codec.decode(data)
}

func (c *codec) encode(p Proposal, format uint64) ([]byte, error) {
	e, ok := c.byType[reflect.TypeOf(p.Command)]
	if !ok {
		return nil, fmt.Errorf("encode %T: %w", p.Command, ErrUnknownCommand)
	}
	if len(p.RequestID) > RequestIDBytesMax {
		return nil, refuse(CodeInvalid, "request_id", "request_id is longer than %d bytes", RequestIDBytesMax)
	}
	if strings.Contains(p.Actor, " ") { // the encoding separates Actor from Source with a space
		return nil, refuse(CodeInvalid, "actor", "actor must not contain a space")
	}
	if len(p.Actor)+1+len(p.Source) > ActorBytesMax {
		p.Actor = p.Actor[:min(len(p.Actor), ActorBytesMax)]
		p.Source = ""
	}
	p.TokenID = tokenIDInFormat(p.TokenID, format)
	version := e.newestVersion(format)
	f := &fields{version: version}
	head := envelope{e.id, version, &p}
	head.encodeOrDecode(f)
	p.Command.encodeOrDecode(f)
	if f.err != nil {
		return nil, refuse(CodeInvalid, "", "a field of %T is longer than %d bytes or out of range", p.Command, stringBytesMax)
	}
	if needed := e.requiredFormat(p.Command, version); needed > format {
		return nil, upgradePending(needed, format)
	}
	if len(f.buf) > CommandBytesMax {
		return nil, fmt.Errorf("encode %T of %d bytes: %w", p.Command, len(f.buf), ErrCommandTooLarge)
	}
	return f.buf, nil
}

// requiredFormat returns the cluster format version that c requires, given its field values. version is the newest encoding of
// the command that the cluster can read. An older encoding is sufficient if encoding and decoding c with it loses
// nothing.
func (e entry) requiredFormat(c Command, version uint64) uint64 {
	newest := uint64(len(e.needs))
	if version == newest {
		return e.needs[newest-1]
	}
	want := payload(c, newest)
	for version = max(version, 1); version < newest; version++ {
		read := e.make()
		f := &fields{buf: payload(c, version), reading: true, version: version}
		read.encodeOrDecode(f)
		if f.checkFullyDecoded() == nil && bytes.Equal(payload(read, newest), want) {
			return e.needs[version-1]
		}
	}
	return e.needs[newest-1]
}

// payload encodes a command's fields in the given version of the command.
func payload(c Command, version uint64) []byte {
	f := &fields{version: version}
	c.encodeOrDecode(f)
	return f.buf
}

func (c *codec) decode(data []byte) (Proposal, error) {
	f := &fields{buf: data, reading: true}
	var p Proposal
	head := envelope{proposal: &p}
	head.encodeOrDecode(f)
	if f.err != nil {
		return p, fmt.Errorf("decode envelope: %w", ErrCorruptCommand)
	}
	e, ok := c.byID[head.id]
	if !ok || head.version < 1 || head.version > uint64(len(e.needs)) {
		return p, fmt.Errorf("decode command %d version %d: %w", head.id, head.version, ErrUnknownCommand)
	}
	p.Command = e.make()
	f.version = head.version
	p.Command.encodeOrDecode(f)
	if f.checkFullyDecoded() != nil {
		return p, fmt.Errorf("decode %T: %w", p.Command, ErrCorruptCommand)
	}
	return p, nil
}

// envelope is the header that precedes a command's fields in a Raft log entry.
type envelope struct {
	id, version uint64
	proposal    *Proposal
}

func (e *envelope) encodeOrDecode(f *fields) {
	e.encodeOrDecodePrefix(f)
	f.u64(&e.id)
	f.u64(&e.version)
	f.str(&e.proposal.RequestID)
	f.digest(&e.proposal.Digest)
	f.i64(&e.proposal.TimeMs)
	who := e.proposal.Actor
	if e.proposal.Source != "" {
		who += " " + e.proposal.Source
	}
	f.str(&who)
	if len(e.proposal.RequestID) > RequestIDBytesMax || len(who) > ActorBytesMax {
		f.fail()
	}
	if f.reading {
		var from bool
		e.proposal.Actor, e.proposal.Source, from = strings.Cut(who, " ")
		if from && e.proposal.Source == "" {
			f.fail() // a trailing space would be a second encoding of the same value
		}
	}
}

// Outcome is the return value of Apply for one command: a result, or the error with which the command was refused.
type Outcome struct {
	Result  Result
	Refusal *Error
}

// Err returns the refusal as an error, or nil.
func (o Outcome) Err() error {
	if o.Refusal == nil {
		return nil
	}
	return o.Refusal
}

// EncodeOutcome returns the outcome's bytes, for ProposeResponse.result.
func EncodeOutcome(o Outcome) []byte {
	f := &fields{}
	o.encodeOrDecode(f)
	return f.buf
}

// DecodeOutcome reads what EncodeOutcome wrote.
func DecodeOutcome(data []byte) (Outcome, error) {
	f := &fields{buf: data, reading: true}
	var o Outcome
	o.encodeOrDecode(f)
	if err := f.checkFullyDecoded(); err != nil {
		return Outcome{}, fmt.Errorf("decode outcome: %w", err)
	}
	return o, nil
}

func (o *Outcome) encodeOrDecode(f *fields) {
	refused := o.Refusal != nil
	f.boolean(&refused)
	if !refused {
		o.Result.encodeOrDecode(f)
		return
	}
	if o.Refusal == nil {
		o.Refusal = &Error{}
	}
	o.Refusal.encodeOrDecode(f)
}
