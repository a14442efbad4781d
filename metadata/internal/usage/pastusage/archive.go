package pastusage

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// ArchiveBytesMax bounds the disk space of an Archive's files.
	ArchiveBytesMax = 64 << 20
	// stepBytes is the share of ArchiveBytesMax that a resolution gets for each of its steps. The rest is for the marks.
	stepBytes = 54 << 10
	// fileBytesMax bounds one frame, and the marks.
	fileBytesMax = 2 << 20
	// batchBytes is the size from which no more frames are added to an answer to a peer.
	batchBytes = 1 << 20
	// blockBytes is the unit in which file systems allocate space.
	blockBytes = 4096
)

// Archive holds 30 days of frames and marks. Its zero value is empty. It is safe for concurrent use.
//
// The leader alone receives reports, but any metadata node may be the next leader, and the former one may never return. Raft would
// replicate the past usage, but charts would then fill its log and snapshots, and a damaged chart would stop a node.
//
// So each node has an Archive, and regularly fetches from the others what it lacks. They need no agreement, because frames never
// conflict: a frame is identified by its step and by the process that has recorded it, only that process makes new versions, and the
// latest version wins. A step in which the leader changed has several frames. They count different reports, so a query adds them up.
// Frames may therefore arrive in any order and any number of times, and a lost frame is only a gap.
//
// Frames are dropped by their number and size, and not by their age, so that a clock that jumps doesn't erase the past usage.
type Archive struct {
	mu sync.Mutex
	// By the length of the step, and oldest first. The slices and their elements are replaced, but never changed.
	frames map[time.Duration][]frame
	marks  []*atollpb.UsageMark // Oldest first, and never changed either.
	digest uint64               // Of the marks; 0 if there are none.
}

type frame struct {
	*atollpb.UsageFrame
	bytes int // On the disk.
}

type frameID struct {
	stepMs, atMs int64
	writer       uint64
}

func idOf(f *atollpb.UsageFrame) frameID { return frameID{f.StepMs, f.AtMs, f.Writer} }

// Merge adds the frames and marks that are new, and keeps the Archive within its bound. The caller must not change them afterwards.
func (a *Archive) Merge(now time.Time, batch *atollpb.UsageBatch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.frames == nil {
		a.frames = map[time.Duration][]frame{}
	}
	for _, period := range resolutions() {
		var added []frame
		for _, f := range batch.GetFrames() {
			if f.StepMs != period.Step.Milliseconds() {
				continue
			}
			blocks := (proto.Size(f)+fileOverheadBytes)/blockBytes + 1
			if blocks*blockBytes <= fileBytesMax {
				added = append(added, frame{f, blocks * blockBytes})
			}
		}
		if len(added) > 0 {
			a.frames[period.Step] = trim(latestVersions(slices.Concat(a.frames[period.Step], added)), period, now)
		}
	}
	a.mergeMarks(batch.GetMarks())
}

// latestVersions sorts frames by time, and removes all but the latest version of each.
func latestVersions(frames []frame) []frame {
	slices.SortFunc(frames, func(a, b frame) int {
		return cmp.Or(cmp.Compare(a.AtMs, b.AtMs), cmp.Compare(a.Writer, b.Writer), cmp.Compare(b.UntilMs, a.UntilMs))
	})
	frames = slices.CompactFunc(frames, func(a, b frame) bool { return idOf(a.UsageFrame) == idOf(b.UsageFrame) })
	slices.SortStableFunc(frames, func(a, b frame) int {
		return cmp.Or(cmp.Compare(a.AtMs, b.AtMs), cmp.Compare(a.UntilMs, b.UntilMs))
	})
	return frames
}

// trim drops the frames that are farthest from now, until the rest fit their period. A wrong clock may have left some in the future.
func trim(frames []frame, period Period, now time.Time) []frame {
	bytes := 0
	perStep := map[int64]int{}
	for _, f := range frames {
		bytes += f.bytes
		perStep[f.AtMs]++
	}
	for len(perStep) > period.steps() || bytes > period.steps()*stepBytes {
		i := len(frames) - 1
		if now.UnixMilli()-frames[0].AtMs >= frames[i].AtMs-now.UnixMilli() {
			i = 0
		}
		bytes -= frames[i].bytes
		perStep[frames[i].AtMs]--
		if perStep[frames[i].AtMs] == 0 {
			delete(perStep, frames[i].AtMs)
		}
		frames = slices.Delete(frames, i, i+1)
	}
	return frames
}

func (a *Archive) framesOf(period Period) []frame {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.frames[period.Step]
}

func (a *Archive) allFrames() (frames []frame) {
	for _, period := range resolutions() {
		frames = append(frames, a.framesOf(period)...)
	}
	return frames
}

// Inventory lists what the Archive has.
func (a *Archive) Inventory() *atollpb.UsageInventory {
	_, digest := a.allMarks()
	inventory := &atollpb.UsageInventory{MarksDigest: digest}
	for _, f := range a.allFrames() {
		inventory.Frames = append(inventory.Frames, withoutPoints(f.UsageFrame))
	}
	return inventory
}

// MissingFrom returns a bounded part of what another Archive lacks, the most recent frames first.
func (a *Archive) MissingFrom(other *atollpb.UsageInventory) *atollpb.UsageBatch {
	versions := map[frameID]int64{}
	for _, f := range other.Frames {
		versions[idOf(f)] = f.UntilMs
	}
	batch := &atollpb.UsageBatch{}
	if marks, digest := a.allMarks(); digest != other.MarksDigest {
		batch.Marks = marks
	}
	missing := slices.DeleteFunc(a.allFrames(), func(f frame) bool { return f.UntilMs <= versions[idOf(f.UsageFrame)] })
	slices.SortStableFunc(missing, func(a, b frame) int { return cmp.Compare(b.UntilMs, a.UntilMs) })
	bytes := 0
	for _, f := range missing {
		if bytes >= batchBytes {
			batch.More = true
			break
		}
		bytes += f.bytes
		batch.Frames = append(batch.Frames, f.UsageFrame)
	}
	return batch
}

// Fetch merges what a peer has, by calling its MissingFrom until nothing is left. What has arrived before an error is kept.
func (a *Archive) Fetch(now time.Time, missingFrom func(*atollpb.UsageInventory) (*atollpb.UsageBatch, error)) error {
	inventory := a.Inventory()
	for range ArchiveBytesMax / batchBytes {
		batch, err := missingFrom(inventory)
		if err != nil {
			return err
		}
		a.Merge(now, batch)
		if !batch.GetMore() {
			break
		}
		for _, f := range batch.Frames { // Merge may have dropped them, and they must not come again.
			inventory.Frames = append(inventory.Frames, withoutPoints(f))
		}
	}
	return nil
}

func withoutPoints(f *atollpb.UsageFrame) *atollpb.UsageFrame {
	return &atollpb.UsageFrame{AtMs: f.AtMs, StepMs: f.StepMs, Writer: f.Writer, UntilMs: f.UntilMs}
}

// Recent is what a Store has about a subject. It counts only for the steps in which the same writer's frames lack the subject.
// The frames are more exact: a Store assumes that an idle namespace always had its present size, which may have changed under
// another leader.
type Recent struct {
	Writer uint64
	Points []*atollpb.UsagePoint // Oldest first.
}

// Points returns a subject's past usage, oldest first. A step has no point if it was not recorded. Points takes ownership of recent.
func (a *Archive) Points(now time.Time, subject Subject, period Period, recent Recent) (points []*atollpb.UsagePoint) {
	key := subject.key()
	fromMs, toMs := now.Add(-period.Span).UnixMilli(), now.UnixMilli()
	var parts []*atollpb.UsagePoint
	archived := map[int64]bool{} // The steps for which recent's writer has a point in a frame.
	for _, f := range a.framesOf(period) {
		if f.AtMs <= fromMs || f.AtMs > toMs {
			continue
		}
		data, recorded := f.Points[key]
		if !recorded {
			continue
		}
		p := newPoint()
		if (proto.UnmarshalOptions{Merge: true}).Unmarshal(data, p) != nil {
			continue
		}
		p.AtMs = f.AtMs
		parts = append(parts, p)
		if f.Writer == recent.Writer {
			archived[f.AtMs] = true
		}
	}
	for _, p := range recent.Points {
		if !archived[p.AtMs] {
			parts = append(parts, p)
		}
	}
	slices.SortStableFunc(parts, func(a, b *atollpb.UsagePoint) int { return cmp.Compare(a.AtMs, b.AtMs) })
	for _, p := range parts {
		if n := len(points); n > 0 && points[n-1].AtMs == p.AtMs {
			extend(points[n-1], p)
		} else {
			points = append(points, p)
		}
	}
	return points
}
