package adminapi

import (
	"context"
	"net/http"
	"net/url"
)

// Text is a tenant's byte string, or a part of it, in the form that Escape returns.
type Text struct {
	Text      string `json:"text" doc:"UTF-8 text, in which \\xHH stands for one byte; any other backslash stands for itself"`
	Bytes     uint64 `json:"bytes" doc:"length of the whole string"`
	Truncated bool   `json:"truncated,omitempty" doc:"text is only a part of the string"`
}

// Some types of keys. The OpenAPI document lists all that a server has.
const (
	TypeString    = "string"
	TypeHash      = "hash"
	TypeList      = "list"
	TypeSet       = "set"
	TypeSortedSet = "zset"
	TypeStream    = "stream"
	TypeJSON      = "json"
	TypeBloom     = "bloom"
)

// Key describes one key of a namespace.
type Key struct {
	Name  Text   `json:"name"`
	Type  string `json:"type"`
	TTLMs int64  `json:"ttl_ms,omitempty" doc:"milliseconds until the key expires; absent if it never does"`
	Bytes uint64 `json:"bytes" doc:"size of the key and its value, as MEMORY USAGE reports it"`
	Items uint64 `json:"items,omitempty" doc:"number of fields, elements, members, entries, samples or observations; absent for a string or a JSON document"`
}

// Database is a numbered database that has keys.
type Database struct {
	DB   uint32 `json:"db"`
	Keys uint64 `json:"keys"`
}

// FolderSeparator ends the name of a folder of keys.
const FolderSeparator = ':'

// KeyList is one page of keys. A request examines a bounded number of keys, so a page that is short or empty may still
// have a successor.
type KeyList struct {
	Keys      []Key      `json:"keys"`
	Folders   []Text     `json:"folders,omitempty" doc:"only if requested; each is the prefix of at least one selected key, and ends in a colon"`
	Databases []Database `json:"databases" doc:"the namespace's databases that have keys"`
	Next      string     `json:"next,omitempty" doc:"pass this as the after parameter to continue the scan, also after an empty page; absent when the scan is complete"`

	Restricted bool `json:"restricted,omitempty" doc:"the token's rules allow reading only some keys; the others are left out, and the databases' numbers of keys are 0"`
}

// KeyValue is one page of a key's value.
type KeyValue struct {
	Key     Key     `json:"key"`
	Text    *Text   `json:"text,omitempty" doc:"a part of a string, or of an indented JSON document"`
	Offset  uint64  `json:"offset,omitempty" doc:"position of text in the whole value, in bytes; for a JSON document, this and text.bytes refer to the stored form, which is not indented"`
	Entries []Entry `json:"entries,omitempty" doc:"the items of the other types"`
	Next    string  `json:"next,omitempty" doc:"pass this as the after parameter to get the next page; absent on the last page"`

	Groups     []ConsumerGroup `json:"groups,omitempty" doc:"a stream's first consumer groups by name; only on the first page"`
	MoreGroups uint64          `json:"more_groups,omitempty" doc:"number of consumer groups that are left out"`
	ReadOnly   bool            `json:"read_only,omitempty" doc:"the token's rules don't allow writing this key"`

	Series *Series `json:"series,omitempty" doc:"an overview of a whole time series; only on the first page"`
}

// Series is a time series, downsampled for a chart.
type Series struct {
	FirstMs     int64         `json:"first_ms" doc:"timestamp of the oldest sample, or 0 if the series is empty"`
	LastMs      int64         `json:"last_ms" doc:"timestamp of the newest sample, or 0 if the series is empty"`
	StepMs      int64         `json:"step_ms" doc:"length of the intervals, of which the first begins at first_ms"`
	Points      []SeriesPoint `json:"points,omitempty" doc:"one for each interval that has a finite value; at most 300"`
	Partial     bool          `json:"partial,omitempty" doc:"the series is so large that only the first samples of each interval were read"`
	NotFinite   uint64        `json:"not_finite,omitempty" doc:"number of samples that were left out because they are NaN or infinite"`
	RetentionMs int64         `json:"retention_ms,omitempty" doc:"absent if samples never expire, or if the token's rules don't allow TS.INFO"`
	Labels      []Entry       `json:"labels,omitempty" doc:"absent if there are none, or if the token's rules don't allow TS.INFO"`
}

// SeriesPoint summarizes the samples in one interval of a Series.
type SeriesPoint struct {
	TimeMs  int64   `json:"time_ms" doc:"timestamp of the first of these samples"`
	Samples uint64  `json:"samples"`
	Min     float64 `json:"min"`
	Mean    float64 `json:"mean"`
	Max     float64 `json:"max"`
}

// ConsumerGroup describes a consumer group of a stream, as XINFO GROUPS does.
type ConsumerGroup struct {
	Name            Text    `json:"name"`
	Consumers       uint64  `json:"consumers"`
	Pending         uint64  `json:"pending" doc:"number of entries that were delivered and not acknowledged"`
	LastDeliveredID string  `json:"last_delivered_id" example:"1767323045000-0"`
	Lag             *uint64 `json:"lag,omitempty" doc:"number of entries that were not delivered yet; absent if deletions make it unknown"`
}

// Entry is one item of a value.
type Entry struct {
	Name   Text    `json:"name" doc:"a hash's field, a list's index, a member of a set or a sorted set, a stream entry's id, a sample's timestamp, a label, a sorted integer, or a property of a Bloom filter or a t-digest"`
	Value  *Text   `json:"value,omitempty" doc:"the field's value, the list's element, the member's score, or the value of the sample, the label or the property"`
	Fields []Entry `json:"fields,omitempty" doc:"the fields of a stream entry"`
	More   uint64  `json:"more,omitempty" doc:"number of a stream entry's fields that are left out"`
	TTLMs  int64   `json:"ttl_ms,omitempty" doc:"milliseconds until a hash's field expires; absent if it has no expiry of its own"`
}

// LargestKeys are the largest keys of a sample.
type LargestKeys struct {
	Keys    []Key  `json:"keys" doc:"the largest first"`
	Sampled uint64 `json:"sampled" doc:"number of keys that were measured"`
	Total   uint64 `json:"total" doc:"number of keys in the database"`

	Restricted bool `json:"restricted,omitempty" doc:"the token's rules allow reading only some keys; the others are left out, and total is 0"`
}

// KeyCount is the outcome of one bounded step of counting or deleting keys.
type KeyCount struct {
	Count uint64 `json:"count" doc:"number of keys that this request has counted or deleted"`
	Next  string `json:"next,omitempty" doc:"pass this as after to continue; absent when the scan is complete"`

	Skipped uint64 `json:"skipped,omitempty" doc:"number of selected keys that were not deleted, because the token's rules allow only reading them"`
}

// DeleteKeys is a request for one bounded step of deleting the keys that meet all its conditions. It needs a prefix or a pattern.
type DeleteKeys struct {
	DB     uint32 `json:"db,omitempty" maximum:"15" doc:"the database's number; must be 0 if the namespace is in cluster mode or ignores SELECT"`
	Prefix string `json:"prefix,omitempty" doc:"delete the keys that begin with this text, in which \\xHH stands for one byte" example:"session:"`
	After  string `json:"after,omitempty" doc:"the next value of the previous step; omit it to start from the beginning"`

	Pattern string `json:"pattern,omitempty" maxLength:"1024" doc:"delete the keys whose whole name matches this pattern, as in SCAN MATCH; \\xHH stands for one byte"`
	Type    string `json:"type,omitempty" doc:"delete only keys of this type"`
}

// KeyQuery selects keys, or a page of a value. The zero value of a field selects the default.
type KeyQuery struct {
	DB     uint32
	Prefix string // In the form that Escape returns.
	Type   string
	After  string // The Next of the previous response.

	Pattern string // As in SCAN MATCH, and in the form that Escape returns.
	Folders bool   // Group the keys by the first FolderSeparator after Prefix. Only for Client.Keys.
}

func (q KeyQuery) values() url.Values {
	values := withoutEmpty(map[string]string{"db": numeral(uint64(q.DB)), "prefix": q.Prefix, "pattern": q.Pattern, "type": q.Type, "after": q.After})
	if q.Folders {
		values.Set("folders", "true")
	}
	return values
}

// withoutEmpty returns a query with those parameters that have a value.
func withoutEmpty(params map[string]string) url.Values {
	q := url.Values{}
	for name, value := range params {
		if value != "" {
			q.Set(name, value)
		}
	}
	return q
}

// Keys returns one page of a namespace's keys.
func (c *Client) Keys(ctx context.Context, name string, q KeyQuery) (KeyList, error) {
	return call[KeyList](ctx, c, http.MethodGet, namespace(name).withSuffix("/keys?"+q.values().Encode()), nil)
}

// KeyValue returns one page of a key's value. key has the form that Escape returns.
func (c *Client) KeyValue(ctx context.Context, name string, db uint32, key, after string) (KeyValue, error) {
	q := KeyQuery{DB: db, After: after}.values()
	q.Set("key", key)
	return call[KeyValue](ctx, c, http.MethodGet, namespace(name).withSuffix("/keys/value?"+q.Encode()), nil)
}

// LargestKeys measures a sample of a database's keys, and returns the largest.
func (c *Client) LargestKeys(ctx context.Context, name string, db uint32) (LargestKeys, error) {
	return call[LargestKeys](ctx, c, http.MethodGet, namespace(name).withSuffix("/keys/largest?"+KeyQuery{DB: db}.values().Encode()), nil)
}

// CountKeysPage performs one step of counting the keys that q selects.
func (c *Client) CountKeysPage(ctx context.Context, name string, q KeyQuery) (KeyCount, error) {
	return call[KeyCount](ctx, c, http.MethodGet, namespace(name).withSuffix("/keys/count?"+q.values().Encode()), nil)
}

// DeleteKeysPage performs one step of deleting the keys that in selects.
func (c *Client) DeleteKeysPage(ctx context.Context, name string, in DeleteKeys) (KeyCount, error) {
	return call[KeyCount](ctx, c, http.MethodPost, namespace(name).withSuffix("/keys/delete"), in)
}
