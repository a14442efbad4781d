package duequeue

import (
	"math/rand/v2"
	"testing"
)

func TestQueueMatchesModel(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var q Queue[int]
	entries := make([]Entry[int], 50)
	for i := range entries {
		entries[i].Item = i
	}
	model := map[int]int64{}
	for range 10_000 {
		i, at := random.IntN(len(entries)), random.Int64N(100)
		switch random.IntN(20) {
		case 0:
			q.Cancel(&entries[i])
			delete(model, i)
		case 1:
			q.Schedule(&entries[i], Never)
		case 2:
			previous := int64(0)
			for _, item := range q.TakeDue(at) {
				due, scheduled := model[item]
				if !scheduled || due > at || due < previous {
					t.Fatalf("at %d: got item %d after one due at %d, from %v", at, item, previous, model)
				}
				previous = due
				delete(model, item)
			}
			for item, due := range model {
				if due <= at {
					t.Fatalf("at %d: item %d, due at %d, was left", at, item, due)
				}
			}
		default:
			q.Schedule(&entries[i], at)
			if due, scheduled := model[i]; !scheduled || at < due {
				model[i] = at
			}
		}
	}
}
