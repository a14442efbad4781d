package regions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/retry"
)

// journal is a client that appends to a list in one shard. Each transaction also stores its id, and returns that of its predecessor.
// So the final list shows whether it is a prefix of what happened, whichever region or primary has taken the writes.
type journal struct {
	tenant, token, tag string
	through            *cluster.Region
	entries            []journalEntry
}

type journalEntry struct {
	id, predecessor string
	began, ended    time.Time
	acknowledged    bool
	refused         bool
}

func (j *journal) String() string {
	return fmt.Sprintf("journal %s of %s, through %s", j.tag, j.tenant, j.through.Name)
}

func (j *journal) key(name string) string { return "{" + j.tag + "}" + name }

// run writes until ctx ends. After an error it turns to the region's next node.
func (j *journal) run(ctx context.Context) {
	nodes := j.through.Data()
	for retry.Sleep(ctx, 400*time.Millisecond) {
		client := j.connect(nodes[len(j.entries)%len(nodes)].BalancerAddr)
		for j.write(client) == nil && retry.Sleep(ctx, 400*time.Millisecond) {
		}
		_ = client.Close() // No reply is awaited.
	}
}

func (j *journal) connect(addr string) *redis.Client {
	return cluster.NewRedis(&redis.Options{
		Addr: addr, Password: j.token, MaxRetries: -1, DisableIdentity: true, Protocol: 2, PoolSize: 1, DialTimeout: time.Second, ReadTimeout: 3 * time.Second,
	})
}

func (j *journal) write(client *redis.Client) error {
	ctx := context.Background()
	entry := journalEntry{id: strconv.Itoa(len(j.entries)), began: time.Now()}
	tx := client.TxPipeline()
	predecessor := tx.GetRange(ctx, j.key("last"), 0, -1)
	tx.RPush(ctx, j.key("list"), entry.id)
	tx.Set(ctx, j.key("last"), entry.id, 0)
	_, err := tx.Exec(ctx)
	entry.ended = time.Now()
	entry.predecessor = predecessor.Val()
	entry.acknowledged = err == nil
	if reply, ok := errors.AsType[redis.Error](err); ok {
		entry.refused = !strings.HasPrefix(reply.Error(), "MAYBE")
	}
	j.entries = append(j.entries, entry)
	return err
}

// writeOnce uses a new connection.
func (j *journal) writeOnce(addr string) error {
	client := j.connect(addr)
	defer client.Close()
	return j.write(client)
}

func (j *journal) read(addr string) (list []string, last string, err error) {
	ctx := context.Background()
	client := j.connect(addr)
	defer client.Close()
	tx := client.TxPipeline()
	listReply := tx.LRange(ctx, j.key("list"), 0, -1)
	lastReply := tx.GetRange(ctx, j.key("last"), 0, -1)
	_, err = tx.Exec(ctx)
	return listReply.Val(), lastReply.Val(), err
}

// check compares what a node has with what the client was told.
func (j *journal) check(list []string, last string, mayBeLost func(journalEntry) bool) error {
	predecessors := map[string]string{}
	previous := ""
	for _, id := range list {
		predecessors[id] = previous
		previous = id
	}
	if previous != last || len(predecessors) != len(list) {
		return fmt.Errorf("a transaction is torn or repeated: the last id is %q, and the list %v", last, list)
	}
	for _, e := range j.entries {
		predecessor, present := predecessors[e.id]
		switch {
		case e.refused && present:
			return fmt.Errorf("write %s was refused at %v, and took effect", e.id, e.ended)
		case !e.acknowledged:
		case present && predecessor != e.predecessor:
			return fmt.Errorf("the list is no prefix: write %s followed %q, and now follows %q", e.id, e.predecessor, predecessor)
		case !present && !mayBeLost(e):
			return fmt.Errorf("write %s was acknowledged at %v, and is lost", e.id, e.ended)
		}
	}
	return nil
}

func TestJournalCheck(t *testing.T) {
	j := journal{entries: []journalEntry{
		{id: "0", acknowledged: true}, {id: "1", refused: true},
		{id: "2", acknowledged: true, predecessor: "0"}, {id: "3", acknowledged: true, predecessor: "2"},
	}}
	mayBeLost := func(e journalEntry) bool { return slices.Contains([]string{"2", "3"}, e.id) }
	for _, c := range []struct{ list, last, want string }{
		{"0 2 3", "3", "<nil>"}, {"0", "0", "<nil>"},
		{"0 2", "3", "torn"}, {"0 0", "0", "repeated"}, {"0 1", "1", "refused"}, {"0 3", "3", "no prefix"}, {"", "", "lost"},
	} {
		if err := j.check(strings.Fields(c.list), c.last, mayBeLost); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
