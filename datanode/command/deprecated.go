package command

import (
	"context"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/limit/job"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// Deprecated: Use Batcher.
//
//go:fix inline
type Joint = Batcher

// Deprecated: Use BatchResult.
//
//go:fix inline
type JointRun = BatchResult

// Deprecated: Use BatchScratch.
//
//go:fix inline
type JointScratch = BatchScratch

// Deprecated: Use StoreHandle.
//
//go:fix inline
type Lease = StoreHandle

// Deprecated: Use PrimarySession.
//
//go:fix inline
type Visit = PrimarySession

// Deprecated: Use PrimaryCallOptions.
//
//go:fix inline
type VisitOptions = PrimaryCallOptions

// Deprecated: Use ErrSessionsUnsupported.
var ErrNoVisits = ErrSessionsUnsupported

// Deprecated: Use ForwardedSession.
//
//go:fix inline
type Guest = ForwardedSession

// Deprecated: Use ForwardOrigin.
//
//go:fix inline
type ForwardSession = ForwardOrigin

// Deprecated: Use PendingCommit.
//
//go:fix inline
type Unsettled = PendingCommit

// Deprecated: Use Switchover.
//
//go:fix inline
type HandOver = Switchover

// Deprecated: Use MetricsSource.
//
//go:fix inline
type Scene = MetricsSource

// Deprecated: Use ConnLimits.
//
//go:fix inline
type Edge = ConnLimits

// Deprecated: Use FollowerFacts.
//
//go:fix inline
type SinkFacts = FollowerFacts

// Deprecated: Use PendingCommit.
//
//go:fix inline
type Unsynced = PendingCommit

// Deprecated: Use family.Spec.
//
//go:fix inline
type Spec = family.Spec

// Deprecated: Use family.Keys.
//
//go:fix inline
type KeySpec = family.Keys

// Deprecated: Use family.Flags.
//
//go:fix inline
type Flags = family.Flags

// Deprecated: Use family.Scope.
//
//go:fix inline
type Scope = family.Scope

// Deprecated: Use family.Env.
//
//go:fix inline
type FamilyEnv = family.Env

// Deprecated: Use family.NewReply.
//
//go:fix inline
func NewReply(limit int) *family.Reply { return family.NewReply(limit) }

// Deprecated: Use family.AppendDouble.
//
//go:fix inline
func AppendDouble(dst []byte, f float64) []byte { return family.AppendDouble(dst, f) }

// The flags and scopes have moved to package family.
//
// Deprecated: Use the constants of the same names in package family.
//
//go:fix inline
const (
	FlagAdmin       = family.FlagAdmin
	FlagBlocking    = family.FlagBlocking
	FlagDenyOOM     = family.FlagDenyOOM
	FlagExclusive   = family.FlagExclusive
	FlagFast        = family.FlagFast
	FlagInMulti     = family.FlagInMulti
	FlagLoading     = family.FlagLoading
	FlagNetwork     = family.FlagNetwork
	FlagNoAuth      = family.FlagNoAuth
	FlagNoMulti     = family.FlagNoMulti
	FlagNoScript    = family.FlagNoScript
	FlagNotes       = family.FlagNotes
	FlagPaid        = family.FlagPaid
	FlagPubSub      = family.FlagPubSub
	FlagReadOnly    = family.FlagReadOnly
	FlagSession     = family.FlagSession
	FlagShared      = family.FlagShared
	FlagShort       = family.FlagShort
	FlagStale       = family.FlagStale
	FlagSubscribed  = family.FlagSubscribed
	FlagWatch       = family.FlagWatch
	FlagWrite       = family.FlagWrite
	ScopeAdmin      = family.ScopeAdmin
	ScopeConnection = family.ScopeConnection
	ScopeDeny       = family.ScopeDeny
	ScopeTenant     = family.ScopeTenant
)

// Add is like Offer, but never waits for a preload. It reports whether the commands were added.
//
// Deprecated: Use Offer.
func (b *Batcher) Add(s *Session, cmds []redcon.Command) bool {
	s.batcher.preloads = preloadRoundsMax
	return b.Offer(s, cmds) == Added
}

// Deprecated: Use NewBatcher.
func (e *Executor) NewJoint() *Batcher { return e.NewBatcher() }

// Deprecated: Use ConnLimits.
func (e *Executor) Edge() *ConnLimits { return e.ConnLimits() }

// Deprecated: Use OpenForwardedSession.
func (e *Executor) Guest() *ForwardedSession { return e.OpenForwardedSession() }

// Deprecated: Use InterruptForwardedSessions.
func (e *Executor) HurryGuests() { e.InterruptForwardedSessions() }

// Deprecated: Use CloseRevokedSessions.
func (e *Executor) EndFallen(v *tenant.View, namespaces []uint64, now time.Time) {
	e.CloseRevokedSessions(v, namespaces, now)
}

// Deprecated: Use CloseSessionsIfViewStale.
func (e *Executor) EndStale() { e.CloseSessionsIfViewStale() }

// Deprecated: Use RunPublishQueue.
func (e *Executor) TellKept(ctx context.Context) { e.RunPublishQueue(ctx) }

// Deprecated: Use CloseIfSlowSubscriber.
func (e *Executor) CutLate(s *Session, now time.Time) bool { return e.CloseIfSlowSubscriber(s, now) }

// Deprecated: Use HandleTopologyChanges.
func (e *Executor) TellPlaces(v *tenant.View) { e.HandleTopologyChanges(v) }

// Deprecated: Use NotifyBackgroundDeletes.
func (e *Executor) Swept(v *tenant.View, swept store.Swept) { e.NotifyBackgroundDeletes(v, swept) }

// Deprecated: Use CountExpired.
func (e *Executor) Expired(namespace uint64, keys, fields int) {
	e.CountExpired(namespace, keys, fields)
}

// Deprecated: Use InvalidateAfterFullSync.
func (e *Executor) Follow() { e.InvalidateAfterFullSync() }

// Deprecated: Use CopyKeyFromStore.
func (e *Executor) CopyIn(ctx context.Context, namespace uint64, from datatype.Space, key []byte) (refused string) {
	return job.ErrorText(e.CopyKeyFromStore(ctx, namespace, from, key))
}

// Deprecated: Use RestoreLostWrite.
func (e *Executor) PutBack(ctx context.Context, v *atollpb.LostValue, changed func() (bool, error)) (atollpb.PutBackResult, string) {
	result, err := e.RestoreLostWrite(ctx, v, changed)
	return result, job.ErrorText(err)
}

// Deprecated: Use ServeAPIRequest.
func (e *Executor) Access(ctx context.Context, r *atollpb.AccessRequest, split func([]byte) ([]string, bool)) *atollpb.AccessResponse {
	return e.ServeAPIRequest(ctx, r, split)
}

// Deprecated: Use PublishLocally.
func (e *Executor) Deliver(m *Message) int { return e.PublishLocally(m) }

// Deprecated: Use FailUnconfirmedReplies.
func (s *Session) Unsure(n int, err error) bool { return s.FailUnconfirmedReplies(n, err) }

// Deprecated: Use OnNamespaceEnter.
func (s *Session) OnEnter(enter func(namespace uint64)) { s.OnNamespaceEnter(enter) }

// Deprecated: Use CredentialsValid.
func (s *Session) Holds(v *tenant.View, nowMS int64) bool { return s.CredentialsValid(v, nowMS) }

// Deprecated: Use MemoryBytes.
func (s *Session) Held() int { return s.MemoryBytes() }

// Deprecated: Use FreeBuffers.
func (s *Session) Slim() { s.FreeBuffers() }

// Deprecated: Use NamespaceID.
func (s *Session) Owner() (namespace uint64, spared bool) { return s.NamespaceID() }

// Deprecated: Use SetUnsentBytes.
func (s *Session) Owe(bytes int) { s.SetUnsentBytes(bytes) }

// Deprecated: Use InterruptWaits.
func (s *Session) Hurry() { s.InterruptWaits() }

// Deprecated: Use RepliesSuppressed.
func (s *Session) Silenced() bool { return s.RepliesSuppressed() }

// Deprecated: Use IsSubscriberOrMonitor.
func (s *Session) Watches() bool { return s.IsSubscriberOrMonitor() }

// Deprecated: Use Wait.
func (u *PendingCommit) Settled() error { return u.Wait() }

// Deprecated: Use Abandon.
func (u *PendingCommit) GiveUp() { u.Abandon() }

// Deprecated: Use Interrupt.
func (f *ForwardedSession) Leave() { f.Interrupt() }

// Deprecated: Use PushQueueBytes.
func (r *Registry) Pushed() int { return r.PushQueueBytes() }

// Deprecated: Use PushAndTrackingBytes.
func (r *Registry) Aside() int { return r.PushAndTrackingBytes() }

// Deprecated: Use CountRejected.
func (r *Registry) Reject() { r.CountRejected() }

// Deprecated: Use CountEvicted.
func (r *Registry) Evict() { r.CountEvicted() }

// Deprecated: Use CountStuck.
func (r *Registry) Stick() { r.CountStuck() }

// Deprecated: Use CheckNameLength.
func (c *Ctx) RefuseName(name []byte) Error { return c.CheckNameLength(name) }

// Deprecated: Use HandleNamespaceMoves.
func (e *Executor) FollowMoves(v *tenant.View, namespaces []uint64, all bool) {
	e.HandleNamespaceMoves(v, namespaces, all)
}

// Deprecated: Use StoreListeners.
func (e *Executor) Listeners() (of func(namespace uint64) store.Listener, done func()) {
	return e.StoreListeners()
}

// Deprecated: Use WritesPaused.
func (e *Executor) Paused(namespace uint64) bool { return e.WritesPaused(namespace) }

// Deprecated: Use UnblockIfNotPrimary.
func (e *Executor) ReleaseWaiters() { e.UnblockIfNotPrimary() }

// Deprecated: Use ScriptMemoryBytes.
func (e *Executor) ScriptBytes() int { return e.ScriptMemoryBytes() }

// Deprecated: Use DrainPushesToReply.
func (s *Session) TakePushes() bool { return s.DrainPushesToReply() }

// Deprecated: Use MemoryAccount.
func (s *Session) Memory() *budget.Account { return s.MemoryAccount() }

// Deprecated: Use PushQueue.
func (s *Session) Pushes() *Pushes { return s.PushQueue() }

// Deprecated: Use SetSubscribeBarrier.
func (s *Session) OnPublish(settle func() (wait func(context.Context))) {
	s.SetSubscribeBarrier(settle)
}

// Deprecated: Use SortBatches.
func (b *Batcher) Order() { b.SortBatches() }

// Deprecated: Use TotalOpened.
func (r *Registry) Total() uint64 { return r.TotalOpened() }

// Deprecated: Use DurabilityLevel.
func (u *PendingCommit) Level() int { return u.DurabilityLevel() }

// Deprecated: Use ClientGone.
func (c *Ctx) Gone() bool { return c.ClientGone() }

// Deprecated: Use ReplyBytesMax.
func (c *Ctx) ReplyBytes() int64 { return c.ReplyBytesMax() }

// Deprecated: Use QuotaBytesLeft.
func (c *Ctx) Room() int64 { return c.QuotaBytesLeft() }

// Deprecated: Use ExecuteChargingReply.
func (f *Forwarder) ExecuteHeld(ctx context.Context, from ForwardOrigin, args [][]byte) (reply ForwardReply, release func()) {
	return f.ExecuteChargingReply(ctx, from, args)
}

// Deprecated: Use DetachAfterHandoff.
func (e *Executor) Detach(s *Session, h *Handoff) { e.DetachAfterHandoff(s, h) }

// Deprecated: Use ResumeAfterHandoff.
func (e *Executor) Resume(s *Session, v *tenant.View, state *atollpb.HandoffSession) error {
	return e.ResumeAfterHandoff(s, v, state)
}

// Deprecated: Use OnBlockingWait.
func (s *Session) OnWait(begin func() (end func())) { s.OnBlockingWait(begin) }

// Deprecated: Use Offer. Publish leaves all commands to Executor.Execute.
func (b *Batcher) Publish(s *Session, cmds []redcon.Command, stalls func()) (n, cost int) {
	return 0, 0
}
