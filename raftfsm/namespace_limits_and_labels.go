package raftfsm

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The bounds of a namespace's labels.
const (
	LabelsMax          = 64
	LabelKeyBytesMax   = 63
	LabelValueBytesMax = 255
)

// LimitMax is the largest allowed value of a limit.
const LimitMax = math.MaxInt64

// LimitKind identifies the resource that a namespace's quota limits. The numbers are stored in the Raft log, so
// existing values must not change.
type LimitKind uint32

// The kinds of limits.
const (
	LimitKeys                 LimitKind = 1
	LimitBytes                LimitKind = 2
	LimitConnections          LimitKind = 3
	LimitCommandsPerSecond    LimitKind = 4
	LimitInBytesPerSecond     LimitKind = 5
	LimitOutBytesPerSecond    LimitKind = 6
	LimitValueBytes           LimitKind = 7
	LimitExecutionMsPerSecond LimitKind = 8
)

var limitNames = map[LimitKind]string{
	LimitKeys:                 "keys",
	LimitBytes:                "bytes",
	LimitConnections:          "connections",
	LimitCommandsPerSecond:    "commands_per_second",
	LimitInBytesPerSecond:     "in_bytes_per_second",
	LimitOutBytesPerSecond:    "out_bytes_per_second",
	LimitValueBytes:           "value_bytes",
	LimitExecutionMsPerSecond: "execution_ms_per_second",
}

// LimitKinds returns every kind, in the order of their numbers.
func LimitKinds() []LimitKind { return slices.Sorted(maps.Keys(limitNames)) }

// String returns the kind's name, as in the admin API.
func (k LimitKind) String() string { return cmp.Or(limitNames[k], "unknown") }

// Format returns the cluster format version from which the kind exists.
func (k LimitKind) Format() uint64 {
	if k == LimitExecutionMsPerSecond {
		return feature.ExecutionLimit.Format()
	}
	return 1
}

// LimitOf returns a pointer to the field of l that holds the limit of kind k, or nil for an unknown kind.
func LimitOf(l *atollpb.Limits, k LimitKind) **atollpb.Limit {
	switch k {
	case LimitKeys:
		return &l.Keys
	case LimitBytes:
		return &l.Bytes
	case LimitConnections:
		return &l.Connections
	case LimitCommandsPerSecond:
		return &l.CommandsPerSecond
	case LimitInBytesPerSecond:
		return &l.InBytesPerSecond
	case LimitOutBytesPerSecond:
		return &l.OutBytesPerSecond
	case LimitValueBytes:
		return &l.ValueBytes
	case LimitExecutionMsPerSecond:
		return &l.ExecutionMsPerSecond
	}
	return nil
}

// SetLimit sets one limit of a namespace. It removes the limit if Soft and Hard are both 0.
type SetLimit struct {
	Kind       LimitKind
	Soft, Hard uint64 // 0 means unlimited.
}

func (l *SetLimit) encodeOrDecode(f *fields) {
	enum(f, &l.Kind)
	f.u64(&l.Soft)
	f.u64(&l.Hard)
}

// limitsFormat returns the cluster format version that changes of limits require. Earlier releases refuse a kind that they don't know,
// even its removal.
func limitsFormat(changes []SetLimit) uint64 {
	format := uint64(1)
	for _, c := range changes {
		format = max(format, c.Kind.Format())
	}
	return format
}

// SetLabel sets one label of a namespace, or removes it.
type SetLabel struct {
	Key, Value string
	Remove     bool
}

func (l *SetLabel) encodeOrDecode(f *fields) {
	f.str(&l.Key)
	f.str(&l.Value)
	f.boolean(&l.Remove)
}

// Switch is an optional update to a boolean setting.
type Switch uint32

// The values of a Switch.
const (
	Unchanged Switch = 0
	On        Switch = 1
	Off       Switch = 2
)

func (s Switch) apply(v *bool) {
	if s != Unchanged {
		*v = s == On
	}
}

func validateSwitch(field string, s Switch) *Error {
	if s > Off {
		return refuse(CodeInvalid, field, "%s has the value %d, which means neither on nor off", field, s)
	}
	return nil
}

// ValidateLabelKey checks a label's key: 1 to LabelKeyBytesMax bytes of letters, digits, '.', '_', '/' and '-'.
func ValidateLabelKey(key string) *Error {
	field := "labels"
	if key == "" || len(key) > LabelKeyBytesMax {
		return refuse(CodeInvalid, field, "labels: a key is %d bytes long: it must be 1 to %d bytes", len(key), LabelKeyBytesMax)
	}
	odd := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("._/-", r)
	}
	if strings.ContainsFunc(key, odd) {
		return refuse(CodeInvalid, field, "labels: key %q takes letters, digits, '.', '_', '/' and '-'", key)
	}
	return nil
}

func compareLabel(l *atollpb.Label, key string) int { return strings.Compare(l.Key, key) }

// setLabels changes the labels of a namespace or group, as kind says. They stay in the order of their keys.
func setLabels(kind string, labels *[]*atollpb.Label, changes []SetLabel) *Error {
	for _, c := range changes {
		if err := ValidateLabelKey(c.Key); err != nil {
			return err
		}
		if err := validateText("labels."+c.Key, c.Value, LabelValueBytesMax); err != nil {
			return err
		}
		i, found := slices.BinarySearchFunc(*labels, c.Key, compareLabel)
		switch {
		case c.Remove && found:
			*labels = slices.Delete(*labels, i, i+1)
		case c.Remove:
		case found:
			(*labels)[i].Value = c.Value
		default:
			*labels = slices.Insert(*labels, i, &atollpb.Label{Key: c.Key, Value: c.Value})
		}
	}
	if n := len(*labels); n > LabelsMax {
		return refuse(CodeInvalid, "labels", "labels: the %s would have %d labels: the maximum is %d", kind, n, LabelsMax)
	}
	return nil
}

// setLimits changes a namespace's limits, or the cluster's default limits, in place. format is the cluster's format version.
func setLimits(format uint64, target **atollpb.Limits, changes []SetLimit) *Error {
	limits := *target
	if limits == nil {
		limits = &atollpb.Limits{}
	}
	for _, c := range changes {
		place := LimitOf(limits, c.Kind)
		if place == nil || c.Kind.Format() > format {
			return refuse(CodeInvalid, "limits", "limits: kind %d is unknown", c.Kind)
		}
		field := "limits." + c.Kind.String()
		switch {
		case c.Soft > LimitMax || c.Hard > LimitMax:
			return refuse(CodeInvalid, field, "%s must be between 0 (no limit) and %d", field, uint64(LimitMax))
		case c.Hard != 0 && c.Soft > c.Hard:
			return refuse(CodeInvalid, field, "%s has a soft bound of %d above its hard one of %d", field, c.Soft, c.Hard)
		case c.Soft == 0 && c.Hard == 0:
			*place = nil
		default:
			*place = &atollpb.Limit{Soft: c.Soft, Hard: c.Hard}
		}
	}
	*target = nil
	if slices.ContainsFunc(LimitKinds(), func(k LimitKind) bool { return *LimitOf(limits, k) != nil }) {
		*target = limits
	}
	return nil
}

// validateEviction checks that a namespace's eviction policy is known, and that it has a limit to evict at. field is the
// part of the request that the refusal blames for a missing limit.
func validateEviction(namespace *atollpb.Namespace, field string) *Error {
	policy, limits := namespace.Eviction, namespace.Limits
	if _, known := atollpb.EvictionPolicy_name[int32(policy)]; !known {
		return refuse(CodeInvalid, "eviction", "eviction: policy %d is unknown", policy)
	}
	if policy.Evicts() && limits.GetBytes().GetHard() == 0 && limits.GetKeys().GetHard() == 0 {
		return refuse(CodeInvalid, field, "%s: the eviction policy %s needs a hard limit on bytes or keys: set one, or choose noeviction", field, policy.Name())
	}
	return nil
}

// hasLabel reports whether sorted labels have one of that key and value.
func hasLabel(labels []*atollpb.Label, key, value string) bool {
	i, found := slices.BinarySearchFunc(labels, key, compareLabel)
	return found && labels[i].Value == value
}

// HasLabels reports whether a namespace has each of these labels.
func HasLabels(namespace *atollpb.Namespace, labels []SetLabel) bool {
	return !slices.ContainsFunc(labels, func(l SetLabel) bool { return !hasLabel(namespace.Labels, l.Key, l.Value) })
}
