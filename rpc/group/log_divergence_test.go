package group

import (
	"slices"
	"testing"
)

// logOf returns a log with the given last index and epoch starts.
func logOf(last uint64, starts ...EpochStart) Log {
	return Log{History: "h", Epochs: starts, Last: last}
}

func TestFork(t *testing.T) {
	primary := logOf(9, EpochStart{1, 1}, EpochStart{3, 4}, EpochStart{7, 8})
	tests := []struct {
		name  string
		other Log
		last  uint64
		known bool
	}{
		{"same", primary, 9, true},
		{"shorter", logOf(5, EpochStart{1, 1}, EpochStart{3, 4}), 5, true},
		{"longer in an epoch that went on elsewhere", logOf(9, EpochStart{1, 1}, EpochStart{3, 4}), 7, true},
		{"epoch that the primary never heard of", logOf(8, EpochStart{1, 1}, EpochStart{2, 3}), 2, true},
		{"two such epochs", logOf(9, EpochStart{1, 1}, EpochStart{3, 4}, EpochStart{4, 6}, EpochStart{5, 8}), 5, true},
		{"last epoch alone is known", logOf(5, EpochStart{3, 4}), 5, true},
		{"no epoch in common", logOf(5, EpochStart{2, 1}), 0, false},
		{"empty", Log{}, 0, false},
		{"another history", Log{History: "g", Epochs: primary.Epochs, Last: 9}, 0, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			for _, pair := range [][2]Log{{primary, tt.other}, {tt.other, primary}} {
				if last, known := Fork(pair[0], pair[1]); last != tt.last || known != tt.known {
					t.Errorf("Fork = %d, %v, want %d, %v", last, known, tt.last, tt.known)
				}
			}
		})
	}
}

func TestJoins(t *testing.T) {
	primary := logOf(9, EpochStart{1, 1}, EpochStart{3, 6})
	own := logOf(8, EpochStart{1, 1})
	for _, tt := range []struct {
		own   Log
		shown uint64
		how   Join
		after uint64
	}{
		{own, 5, Cut, 5},
		{own, 6, Sync, 0},
		{logOf(4, EpochStart{1, 1}), 4, Continue, 4},
		{Log{}, 0, Sync, 0},
	} {
		if how, after := Joins(tt.own, primary, tt.shown); how != tt.how || after != tt.after {
			t.Errorf("a log up to %d, shown up to %d: %d after %d, want %d after %d", tt.own.Last, tt.shown, how, after, tt.how, tt.after)
		}
	}
}

func TestEpochsOfANewPrimary(t *testing.T) {
	// Epoch 5 starts after the end of the log, because its primary never wrote an entry.
	l := logOf(6, EpochStart{1, 1}, EpochStart{3, 4}, EpochStart{5, 7})
	if got := l.withEpoch(9); len(got) != 3 || got[2] != (EpochStart{9, 7}) {
		t.Errorf("the epochs are %v", got)
	}
	if got := l.End(); got != (Position{"h", 3, 6}) {
		t.Errorf("the log ends at %v", got)
	}
}

func TestNewPrimaryKeepsEarlierEpochs(t *testing.T) {
	r := Record{History: "h", Epochs: []EpochStart{{1, 1}, {3, 4}, {5, 20}}}
	for name, c := range map[string]struct {
		log  Log
		want []EpochStart
	}{
		"after a full sync":       {logOf(30, EpochStart{5, 25}), []EpochStart{{1, 1}, {3, 4}, {5, 20}, {9, 31}}},
		"without the last epoch":  {logOf(30, EpochStart{3, 9}), []EpochStart{{1, 1}, {3, 4}, {9, 31}}},
		"with an unlisted epoch":  {logOf(30, EpochStart{4, 9}), []EpochStart{{4, 9}, {9, 31}}},
		"an epoch that is reused": {logOf(10, EpochStart{5, 8}), []EpochStart{{5, 8}, {9, 11}}},
	} {
		if got := r.PromoteStandby(Promise{Member: a, Log: c.log}, 9).Epochs; !slices.Equal(got, c.want) {
			t.Errorf("%s: the epochs are %v, want %v", name, got, c.want)
		}
	}
}
