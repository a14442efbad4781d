package deploy

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

const (
	vectorDimensions = 100 // The kernels pad this to two blocks.
	vectorsPerAdd    = 400 // More than one partition holds.
	neighbors        = 5
)

// vectorField is a field of the index, with the definition of its distance.
type vectorField struct {
	algorithm, metric string
	distance          func(a, b []float32) float64
}

func (f vectorField) name() string { return f.algorithm + f.metric }

func vectorFields() (fields []vectorField) {
	for _, algorithm := range []string{"FLAT", "HNSW"} {
		fields = append(fields,
			vectorField{algorithm, "L2", func(a, b []float32) float64 { return dot(a, a) - 2*dot(a, b) + dot(b, b) }},
			vectorField{algorithm, "IP", func(a, b []float32) float64 { return 1 - dot(a, b) }},
			vectorField{algorithm, "COSINE", func(a, b []float32) float64 { return 1 - dot(a, b)/math.Sqrt(dot(a, a)*dot(b, b)) }},
		)
	}
	return fields
}

func dot(a, b []float32) (sum float64) {
	for i := range a {
		sum += float64(a[i]) * float64(b[i])
	}
	return sum
}

// vectorIndex is a search index with a field for each algorithm and metric. The key doc:N has vectors[N] in all of them.
type vectorIndex struct {
	t       *testing.T
	token   string
	random  *rand.Rand
	vectors [][]float32
}

func newVectorIndex(t *testing.T, node *cluster.Process, token string) *vectorIndex {
	words := []string{"FT.CREATE vectors PREFIX 1 doc: SCHEMA"}
	for _, f := range vectorFields() {
		words = append(words, fmt.Sprintf("%s VECTOR %s 6 TYPE FLOAT32 DIM %d DISTANCE_METRIC %s", f.name(), f.algorithm, vectorDimensions, f.metric))
	}
	node.RequireReplies(token, strings.Join(words, " "), "OK")
	// The seed is fixed, because other vectors might have two distances that differ by less than their rounding.
	return &vectorIndex{t: t, token: token, random: rand.New(rand.NewPCG(1, 2))}
}

// add writes groups of similar vectors, so that each vector has clear neighbors, and waits until they have their codes.
func (x *vectorIndex) add(primary *cluster.Process) {
	pipe := primary.Redis(x.token).Pipeline()
	for range vectorsPerAdd / neighbors {
		center := x.near(make([]float32, vectorDimensions), 1)
		for range neighbors {
			vector := x.near(center, 0.3)
			var values []any
			for _, f := range vectorFields() {
				values = append(values, f.name(), x.encode(vector))
			}
			pipe.HSet(x.t.Context(), "doc:"+strconv.Itoa(len(x.vectors)), values...)
			x.vectors = append(x.vectors, vector)
		}
	}
	_, err := pipe.Exec(x.t.Context())
	cluster.Must(x.t, err)
	x.awaitCodes(primary)
}

func (x *vectorIndex) near(center []float32, spread float32) []float32 {
	vector := slices.Clone(center)
	for i := range vector {
		vector[i] += spread * (x.random.Float32() - 0.5)
	}
	return vector
}

func (x *vectorIndex) encode(vector []float32) []byte {
	blob, err := binary.Append(nil, binary.LittleEndian, vector)
	cluster.Must(x.t, err)
	return blob
}

func (x *vectorIndex) awaitCodes(node *cluster.Process) {
	done := regexp.MustCompile(`vector_backlog[ :]0\b`)
	node.AwaitReply(x.token, fmt.Sprintf("EXISTS doc:%d", len(x.vectors)-1), "1")
	node.RetryUntil("having the codes of all vectors", func(context.Context) error {
		if info := node.Reply(x.token, "FT.INFO vectors"); len(done.FindAllString(info, -1)) != len(vectorFields()) {
			return fmt.Errorf("FT.INFO answers %s", info)
		}
		return nil
	})
}

// check compares a node's nearest neighbors and their distances with those that the test computes, in double precision.
func (x *vectorIndex) check(node *cluster.Process) {
	x.t.Helper()
	x.awaitCodes(node)
	client := node.Redis(x.token, func(o *redis.Options) { o.Protocol = 2 })
	for _, f := range vectorFields() {
		for target := 0; target < len(x.vectors); target += 97 {
			query := x.vectors[target]
			found, err := client.FTSearchWithArgs(x.t.Context(), "vectors", fmt.Sprintf("*=>[KNN %d @%s $v AS distance]", neighbors, f.name()), &redis.FTSearchOptions{
				Params:         map[string]any{"v": x.encode(query)},
				Return:         []redis.FTSearchReturn{{FieldName: "distance"}},
				SortBy:         []redis.FTSearchSortBy{{FieldName: "distance", Asc: true}},
				DialectVersion: 2,
			}).Result()
			if err != nil || len(found.Docs) != neighbors {
				x.t.Fatalf("%s finds %+v, %v", f.name(), found, err)
			}
			for rank, want := range x.nearest(f, query) {
				doc := found.Docs[rank]
				distance, err := strconv.ParseFloat(doc.Fields["distance"], 64)
				if err != nil || doc.ID != want.key || !(math.Abs(distance-want.distance) < 1e-5) {
					x.t.Fatalf("%s: neighbor %d of doc:%d is %s %v, want %+v", f.name(), rank, target, doc.ID, doc.Fields, want)
				}
			}
		}
	}
}

type neighbor struct {
	key      string
	distance float64
}

func (x *vectorIndex) nearest(f vectorField, query []float32) []neighbor {
	var all []neighbor
	for i, vector := range x.vectors {
		all = append(all, neighbor{"doc:" + strconv.Itoa(i), f.distance(query, vector)})
	}
	slices.SortFunc(all, func(a, b neighbor) int { return cmp.Compare(a.distance, b.distance) })
	return all[:neighbors]
}
