package cluster

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/command/compare"
)

// NewRedis is redis.NewClient on the machine of the test's clients.
func NewRedis(o *redis.Options) *redis.Client {
	if simulated != nil && o.Dialer == nil {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if o.TLSConfig != nil {
				return Machine().DialTLS(ctx, network, addr, o.TLSConfig)
			}
			return Dial(ctx, network, addr)
		}
	}
	return redis.NewClient(o)
}

// Redis returns a client of this node that doesn't retry. With an empty token it uses the default namespace.
func (p *Process) Redis(token string, change ...func(*redis.Options)) *redis.Client {
	o := &redis.Options{
		Addr: p.RESPAddr, Password: token, MaxRetries: -1, DisableIdentity: true,
		DialTimeout: ReadyWait, ReadTimeout: ReadyWait, PoolSize: 8,
	}
	for _, c := range change {
		c(o)
	}
	c := NewRedis(o)
	p.T.Cleanup(func() { _ = c.Close() }) // The test may have closed it already.
	return c
}

// Do runs one command on a new connection.
func (p *Process) Do(ctx context.Context, token string, args ...any) (any, error) {
	c := NewRedis(&redis.Options{Addr: p.RESPAddr, Password: token, MaxRetries: -1, DisableIdentity: true, PoolSize: 1, DialTimeout: ReadyWait, ReadTimeout: ReadyWait})
	defer c.Close()
	return c.Do(ctx, args...).Result()
}

// HTTPStatus returns the status code of a GET request.
func HTTPStatus(t testing.TB, url string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(context.Background(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// HTTPGet returns the body of a GET request. A status other than 200 is an error.
func HTTPGet(ctx context.Context, at string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s %s", at, resp.Status, body)
	}
	return string(body), err
}

// RawClient is a Redis client without a handshake, retries or a pool, so that a test sees every reply.
type RawClient struct {
	Conn   net.Conn
	Reader *bufio.Reader
	// Timeout bounds a command and its reply. 0 is one minute.
	Timeout time.Duration
}

// DialRaw connects to a RESP port.
func DialRaw(addr string) (*RawClient, error) {
	ctx, cancel := context.WithTimeout(context.Background(), ReadyWait)
	defer cancel()
	conn, err := Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	return &RawClient{Conn: conn, Reader: bufio.NewReader(conn)}, nil
}

// Close closes the connection.
func (c *RawClient) Close() { _ = c.Conn.Close() }

// Send writes a command. Its Timeout begins then.
func (c *RawClient) Send(args ...string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
	}
	_ = c.Conn.SetDeadline(time.Now().Add(cmp.Or(c.Timeout, time.Minute)))
	_, err := io.WriteString(c.Conn, b.String())
	return err
}

// Reply reads one reply and flattens it to strings. An error begins with "-", and a null is "(nil)".
func (c *RawClient) Reply() ([]string, error) {
	v, err := compare.Read(c.Reader)
	if err != nil {
		return nil, err
	}
	return flatten(nil, v), nil
}

func flatten(words []string, v compare.Value) []string {
	switch v.Kind {
	case '-':
		return append(words, "-"+v.Text)
	case '_':
		return append(words, "(nil)")
	case '*', '~', '%', '>':
		for _, e := range v.List {
			words = flatten(words, e)
		}
		return words
	}
	return append(words, v.Text)
}

// Do sends a command and reads its reply.
func (c *RawClient) Do(args ...string) ([]string, error) {
	if err := c.Send(args...); err != nil {
		return nil, err
	}
	return c.Reply()
}

// Writer sets new keys on its nodes in rotation, and records the keys whose writes were acknowledged.
type Writer struct {
	Name  string
	Nodes []*redis.Client
	mu    sync.Mutex
	Acked []string
}

// Run writes until ctx ends.
func (w *Writer) Run(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		key := fmt.Sprintf("%s:%d", w.Name, i)
		c := w.Nodes[i%len(w.Nodes)]
		if err := c.Set(ctx, key, i, 0).Err(); err == nil {
			w.mu.Lock()
			w.Acked = append(w.Acked, key)
			w.mu.Unlock()
		}
		Pace()
	}
}

// AckedCount returns the number of acknowledged writes. Acked may only be read after Run has returned.
func (w *Writer) AckedCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.Acked)
}
