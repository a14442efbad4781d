package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/host/machine"
	"golang.org/x/time/rate"
)

// Repo is a backup repository: a Storage, and the settings and state for making and reading backups in it.
type Repo struct {
	// Machine has the directories that CreateBackup reads and Fetch writes. The zero value is the real one.
	Machine machine.Machine
	Storage Storage
	// Cluster is the ID of the cluster that uses Storage. If it is set, listing and writing fail unless that cluster
	// has reserved the storage with Claim.
	Cluster string
	Key     *Key  // nil: nothing is encrypted
	Rate    int64 // bytes per second that are sent or read back; 0: no bound
	// Pause is the first backoff between attempts at an object. Stall aborts an attempt that makes no progress for that
	// long.
	Pause, Stall time.Duration
	Now          func() time.Time
	// Retention, if not nil, keeps a jump of Now from deleting the objects of a backup in progress.
	Retention *retention.Clock
	// Incarnations are the IDs of the data directories of the cluster's data nodes. Prune uses them to recognize the
	// cluster's own backups if it can't decrypt their manifests.
	Incarnations []string

	limiterOnce sync.Once
	limiter     *rate.Limiter // Enforces Rate across all transfers. See throttle.
	sizes       sizeCache
	noRetries   bool

	// The remaining fields are only used by CreateBackup and Prune, which must not be called concurrently.
	sums    map[string]fileSum        // checksums of the last backup's files, by file name
	last    string                    // name of the backup that CreateBackup made last
	origins map[string]manifestOrigin // of the manifests that Prune has read, by object name
	swept   time.Time
}

const (
	attempts = 5
	// Pause and Stall are the production values of the Repo fields of the same names.
	Pause = time.Second
	Stall = time.Minute
)

// Damaged reports that an object is missing or differs from what was stored.
type Damaged struct {
	Object string
	What   string
}

func (d *Damaged) Error() string {
	return fmt.Sprintf("the backup is damaged: %s %s", d.Object, d.What)
}

func isDamaged(err error) bool {
	_, ok := errors.AsType[*Damaged](err)
	return ok
}

// withRetry calls f until it succeeds, fails permanently, or has used all attempts. f must call progressed whenever it
// transfers data, or the attempt is aborted as stalled.
func (r *Repo) withRetry(ctx context.Context, f func(ctx context.Context, progressed func()) error) error {
	backoff := retry.Backoff{Min: r.Pause, Max: r.Pause << attempts}
	for i := 1; ; i++ {
		err := r.runWithStallTimeout(ctx, f)
		if err == nil || i == attempts || r.noRetries || ctx.Err() != nil || isPermanent(err) || !backoff.Wait(ctx) {
			return err
		}
	}
}

// permanentError is an error that an operator has to fix, so retrying is pointless.
type permanentError struct{ error }

func (s permanentError) Unwrap() error { return s.error }

// isPermanent reports whether a retry would fail in the same way.
func isPermanent(err error) bool {
	_, stays := errors.AsType[permanentError](err)
	return isDamaged(err) || stays || errors.Is(err, ErrNotFound) || errors.Is(err, ErrKey)
}

// errStalled is the cause of an attempt that was aborted for lack of progress.
var errStalled = errors.New("the transfer has stalled")

// progressKey is the context key of an attempt's progress callback, for a Storage that buffers what it reads.
type progressKey struct{}

func (r *Repo) runWithStallTimeout(ctx context.Context, f func(ctx context.Context, progressed func()) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(r.Stall, func() { cancel(errStalled) })
	defer timer.Stop()
	progressed := func() { timer.Reset(r.Stall) }
	err := f(context.WithValue(ctx, progressKey{}, progressed), progressed)
	if err != nil && errors.Is(context.Cause(ctx), errStalled) {
		return fmt.Errorf("%w: %w", errStalled, err)
	}
	return err
}

// writeIfAbsent is like write, but never replaces an object. If the name already exists, writeIfAbsent succeeds only if the content is the
// same.
func (r *Repo) writeIfAbsent(ctx context.Context, name string, size int64, open func() (io.ReadCloser, error)) (sum string, err error) {
	var stored string
	err = r.withObjectReader(ctx, name, func(in io.Reader) (err error) {
		stored, err = digest(in)
		return err
	})
	if errors.Is(err, ErrNotFound) {
		return r.write(ctx, name, size, open)
	}
	if err != nil {
		return "", err
	}
	if sum, err = sumOf(ctx, open); err == nil && sum != stored {
		err = fmt.Errorf("store %s: an object of that name exists with other content", name)
	}
	return sum, err
}

// digest returns the SHA-256 of a stream in hex.
func digest(in io.Reader) (string, error) {
	h := sha256.New()
	_, err := io.Copy(h, in)
	return hex.EncodeToString(h.Sum(nil)), err
}

// sumOf returns the digest of what open returns.
func sumOf(ctx context.Context, open func() (io.ReadCloser, error)) (string, error) {
	in, err := open()
	if err != nil {
		return "", err
	}
	sum, err := digest(contextReader{ctx, in})
	return sum, errors.Join(err, in.Close())
}

// write encrypts and stores the size bytes that open returns, and returns their checksum. name must include the key's
// suffix.
func (r *Repo) write(ctx context.Context, name string, size int64, open func() (io.ReadCloser, error)) (sum string, err error) {
	// A volume can be unmounted at any time. The check before the write keeps objects out of the empty mount point, and
	// the check after it keeps such an object from counting as stored.
	if err := r.checkOwner(ctx); err != nil {
		return "", err
	}
	err = r.withRetry(ctx, func(ctx context.Context, progressed func()) (err error) {
		in, err := open()
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, in.Close()) }()
		h := sha256.New()
		throttled := &throttledReader{ctx: ctx, r: io.TeeReader(in, h), progressed: progressed, repo: r}
		sealed, err := r.Key.encrypt(throttled)
		if err != nil {
			return err
		}
		if err := r.Storage.Put(ctx, name, sealed, r.Key.encryptedSize(size)); err != nil {
			return fmt.Errorf("store %s: %w", name, err)
		}
		if n := throttled.n.Load(); n != size {
			return fmt.Errorf("store %s: only %d of %d bytes were read", name, n, size)
		}
		sum = hex.EncodeToString(h.Sum(nil))
		return nil
	})
	if err != nil {
		return "", err
	}
	return sum, r.checkOwner(ctx)
}

// content returns an open function, as put takes it, for bytes in memory.
func content(data []byte) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
}

// fileContent returns an open function, as put takes it, for a file.
func fileContent(m machine.Machine, path string) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return m.Open(path) }
}

// listObjects lists the objects below a prefix, and returns those that parse accepts.
func listObjects[T any](ctx context.Context, r *Repo, prefix string, parse func(Object) (T, bool)) (list []T, err error) {
	err = r.withRetry(ctx, func(ctx context.Context, progressed func()) error {
		list = nil
		return r.Storage.List(ctx, prefix, func(o Object) {
			progressed()
			if v, ok := parse(o); ok {
				list = append(list, v)
			}
		})
	})
	return list, err
}

// objects returns the objects below a prefix, by name.
func (r *Repo) objects(ctx context.Context, prefix string) (all map[string]Object, err error) {
	err = r.withRetry(ctx, func(ctx context.Context, progressed func()) error {
		all = map[string]Object{}
		return r.Storage.List(ctx, prefix, func(o Object) {
			progressed()
			all[o.Name] = o
		})
	})
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", prefix, err)
	}
	return all, nil
}

// withObjectReader calls take with the object's decrypted content. On a retry, take is called again from the start. A decryption
// error is returned as *Damaged. An error of take itself is returned unchanged.
func (r *Repo) withObjectReader(ctx context.Context, name string, take func(io.Reader) error) error {
	return r.withRetry(ctx, func(ctx context.Context, progressed func()) (err error) {
		in, err := r.Storage.Get(ctx, name)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, in.Close()) }()
		src := &throttledReader{ctx: ctx, r: in, progressed: progressed, repo: r}
		plain, err := r.Key.decrypt(name, src)
		content := &errorRecorder{r: plain}
		if err == nil {
			err = take(content)
		} else if !errors.Is(err, ErrKey) {
			content.err = err
		}
		switch {
		case src.err != nil:
			return fmt.Errorf("read %s: %w", name, src.err)
		case content.err != nil:
			return &Damaged{name, "can't be decrypted: " + content.err.Error()}
		}
		return err
	})
}

// readAll returns an object's decrypted content, up to limit bytes.
func (r *Repo) readAll(ctx context.Context, name string, limit int64) (data []byte, err error) {
	err = r.withObjectReader(ctx, name, func(in io.Reader) (err error) {
		data, err = io.ReadAll(io.LimitReader(in, limit))
		return err
	})
	return data, err
}

// errorRecorder records a reader's error, which the consumer may wrap or drop.
type errorRecorder struct {
	r   io.Reader
	err error
}

func (f *errorRecorder) Read(b []byte) (int, error) {
	n, err := f.r.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		f.err = err
	}
	return n, err
}

// throttle counts n transferred bytes, at most throttleStep, and returns how long to wait before the next ones.
func (r *Repo) throttle(n int) time.Duration {
	if r.Rate <= 0 {
		return 0
	}
	r.limiterOnce.Do(func() {
		r.limiter = rate.NewLimiter(rate.Limit(r.Rate), throttleStep)
		r.limiter.AllowN(time.Now(), throttleStep) // start without a burst
	})
	return r.limiter.ReserveN(time.Now(), n).Delay()
}

// throttledReader limits reads to the Repo's rate, reports progress, and records any error other than io.EOF.
type throttledReader struct {
	ctx        context.Context
	r          io.Reader
	progressed func()
	repo       *Repo
	n          atomic.Int64
	err        error
}

const throttleStep = 256 << 10

func (p *throttledReader) Read(b []byte) (int, error) {
	n, err := p.r.Read(b[:min(len(b), throttleStep)])
	if err != nil && !errors.Is(err, io.EOF) {
		p.err = err
	}
	if n == 0 {
		return n, err
	}
	p.n.Add(int64(n))
	p.progressed()
	for d := p.repo.throttle(n); d > 0; {
		step := min(d, time.Second)
		d -= step
		if !retry.Sleep(p.ctx, step) {
			p.err = p.ctx.Err()
			return n, p.err
		}
		p.progressed()
	}
	return n, err
}
