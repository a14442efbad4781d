package scan

import "context"

// KeyCopier copies a source's keys to the targets, in place of a Source's own scans.
type KeyCopier interface {
	// CanResume reports whether the open targets have positions to continue from. Otherwise they are emptied before Copy.
	CanResume() bool
	// Copy returns when the source has stopped writing, and the targets have all its keys.
	Copy(context.Context) error
	// RemoveState deletes what Copy has stored in the targets beside their keys and positions.
	RemoveState(context.Context) error
}

// RunWith is like Run, but leaves the keys to a copier. It reads functions and indexes only from the server at Dial.
func (s *Source) RunWith(ctx context.Context, copier KeyCopier) error {
	return s.withTargets(ctx, func(ctx context.Context) error {
		s.nodes = []*node{s.newNode(s.Dial)}
		if _, err := s.nodes[0].info(ctx); err != nil {
			return err
		}
		extras, err := s.checkExtras(ctx)
		if err != nil {
			return err
		}
		s.nodes[0].link.Close() // Its shard may have been split when it is needed again.
		if !copier.CanResume() {
			if err := s.emptyTargets(ctx, extras); err != nil {
				return err
			}
		}
		for _, t := range s.Targets {
			t.Replace = true
		}
		if err := copier.Copy(ctx); err != nil {
			return err
		}
		if err := s.copyLibrariesAndVerify(ctx); err != nil {
			return err
		}
		return copier.RemoveState(ctx)
	})
}

// ReportLeft passes a key that is left out or converted to s.Left, and counts it in the report of the target with that index.
func (s *Source) ReportLeft(target int, l Left) error {
	if s.Left != nil {
		if err := s.Left(l); err != nil {
			return err
		}
	}
	s.tallies[target].Add(l)
	s.tallies[target].FlushToReport(s.Targets[target])
	return nil
}
