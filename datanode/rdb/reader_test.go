package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
)

// saved runs commands, written as in a transcript, on a real redis-server, and returns the RDB file that it saves.
func saved(tb testing.TB, commands ...string) []byte {
	tb.Helper()
	program, err := exec.LookPath("redis-server")
	if err != nil {
		if strings.Contains(os.Getenv("ATOLL_REQUIRE"), "redis-server") {
			tb.Fatal(err)
		}
		tb.Skip("redis-server is missing")
	}
	dir := tb.TempDir()
	socket := filepath.Join(dir, "s")
	server := exec.Command(program, "--port", "0", "--unixsocket", socket, "--dir", dir, "--save", "", "--loglevel", "warning")
	if err := server.Start(); err != nil {
		tb.Fatal(err)
	}
	defer func() { _ = server.Wait() }()
	defer func() { _ = server.Process.Kill() }()
	cli := func(input string) string {
		c := exec.Command("redis-cli", "-s", socket)
		c.Stdin = strings.NewReader(input)
		out, err := c.CombinedOutput()
		if err != nil {
			return err.Error() + string(out)
		}
		return string(out)
	}
	for !strings.HasPrefix(cli("PING\n"), "PONG") {
	}
	if out := cli(strings.Join(append(commands, "SAVE"), "\n") + "\n"); strings.Contains(out, "ERR") || !strings.Contains(out, "OK") {
		tb.Fatal(out)
	}
	b, err := os.ReadFile(filepath.Join(dir, "dump.rdb"))
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

// everyType returns commands that create each type in its small and its large encoding.
func everyType() []string {
	list := []string{
		"SET s hello", "SET n 12345", "SET n2 -70000", "SET packed " + strings.Repeat("a", 500), "SET empty ''", "PEXPIREAT n 4102444800000",
		"XADD x 1-1 f v", "XADD x 1-2 f v", "XGROUP CREATE x g 0", "XREADGROUP GROUP g me COUNT 1 STREAMS x >",
		`FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() return 1 end)"`, "SELECT 3", "SET other db", "SELECT 0",
	}
	for _, n := range []int{3, 600} {
		for i := range n {
			list = append(list, fmt.Sprintf("RPUSH l%d e%d", n, i), fmt.Sprintf("SADD s%d m%d", n, i), fmt.Sprintf("SADD i%d %d", n, i),
				fmt.Sprintf("HSET h%d f%d v", n, i), fmt.Sprintf("ZADD z%d %d.5 m%d", n, i, i))
		}
	}
	return list
}

func TestReader(t *testing.T) {
	file := saved(t, everyType()...)
	r := NewReader(iotest.OneByteReader(bytes.NewReader(file)), 1<<20)
	got := map[string]byte{}
	functions := 0
	for {
		rec, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		switch rec.Kind {
		case Key:
			got[fmt.Sprint(rec.DB, " ", string(rec.Name))] = rec.Form
			if expires := string(rec.Name) == "n"; expires != (rec.ExpireMS == 4102444800000) {
				t.Errorf("%s expires at %d", rec.Name, rec.ExpireMS)
			}
		case Function:
			functions++
			if !bytes.HasPrefix(rec.Value, []byte("#!lua name=l\n")) {
				t.Errorf("the library is %q", rec.Value)
			}
		}
	}
	if len(got) != 17 || functions != 1 || got["3 other"] != TypeString || got["0 x"] != TypeStream7 || got["0 z600"] != TypeZSet {
		t.Errorf("%d keys, %d libraries: %v", len(got), functions, got)
	}
	if r.Offset() != int64(len(file)) {
		t.Errorf("%d bytes of %d are read", r.Offset(), len(file))
	}
}

// Every truncation and every corrupted byte is detected, at the latest by the checksum.
func TestDamagedFiles(t *testing.T) {
	file := saved(t, "SET a hello", "RPUSH l 1 2 3", "HSET h f v", "SET b "+strings.Repeat("b", 100))
	read := func(b []byte) error {
		for r := NewReader(bytes.NewReader(b), 1<<20); ; {
			if _, err := r.Next(); err != nil {
				return err
			}
		}
	}
	if err := read(file); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	for i := range file {
		if err := read(file[:i]); errors.Is(err, io.EOF) {
			t.Errorf("a file that ends after %d bytes of %d is whole", i, len(file))
		}
		b := bytes.Clone(file)
		b[i] ^= 0x10
		if err := read(b); errors.Is(err, io.EOF) {
			t.Errorf("a flipped bit in byte %d isn't found", i)
		}
	}
}

// A declared length so large that adding to it overflows must not make the reader buffer the rest of the input.
func TestLengthsLie(t *testing.T) {
	rest := strings.Repeat("x", 16<<20)
	for _, begin := range []string{
		"REDIS0010\x01\x01k\x01\x81" + strings.Repeat("\xff", 8), "VALKEY081\xf2*2\r\n$1\r\na\r\n$" + fmt.Sprint(math.MaxInt64) + "\r\n",
	} {
		r := NewReader(strings.NewReader(begin+rest), 1<<20)
		if _, err := r.Next(); err == nil || cap(r.raw) > 4<<20 {
			t.Errorf("%.20q: %v, with %d bytes kept", begin, err, cap(r.raw))
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add([]byte("REDIS0010\xfa\x01a\x01b\xfe\x00\x00\x01k\x01v\xff\x00\x00\x00\x00\x00\x00\x00\x00"))
	f.Add([]byte("VALKEY080\xfe\x01\x16\x01h\x01\x01f\x01v\xff\xff\xff\xff\xff\xff\xff\xff\xff"))
	f.Add([]byte("REDIS0003\x00\x01k\xc3\x02\x41\x00\x00a"))
	f.Add([]byte("VALKEY081\xf2*2\r\n$3\r\nDEL\r\n$1\r\na\r\n\xf3\x03job\x01\x01\x05\x17\x01k\x01\x01p\x01\x01a\x01b" + noSum))
	f.Add([]byte("REDIS0017\xf2\x05\x01\x01a\xf1\xf3\x01attr\x02\x05\x00\x20\x01k\x05\x01v\x1e\x01k\x0b\x0b\x00\x00\x00\x02\x00\x05\x01\x01\x01\xff" + noSum))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := NewReader(bytes.NewReader(b), 1<<20)
		for {
			if _, err := r.Next(); err != nil {
				return
			}
		}
	})
}
