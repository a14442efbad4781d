package rdb

import "github.com/atolldb/atoll/internal/redis/keytype"

// Type is the type byte that precedes a value and selects its encoding (RDB_TYPE_* in Redis' rdb.h). From 22 on, Redis
// and Valkey give different meanings to the same byte, so Valkey's own types are offset here. See TypeOf.
type Type uint16

// The value types. "Early" types were only written by release candidates.
const (
	TypeString       = 0
	TypeList         = 1
	TypeSet          = 2
	TypeZSetText     = 3 // Scores are decimal text.
	TypeHash         = 4
	TypeZSet         = 5
	typeModuleEarly  = 6
	TypeModule       = 7 // The data type is in the value. See ModuleID.
	TypeHashZipmap   = 9
	TypeListZiplist  = 10
	TypeSetIntset    = 11
	TypeZSetZiplist  = 12
	TypeHashZiplist  = 13
	TypeQuicklist    = 14 // Nodes are ziplists.
	TypeStream5      = 15 // Redis 5
	TypeHashListpack = 16
	TypeZSetListpack = 17
	TypeQuicklist2   = 18 // Nodes are listpacks or single elements.
	TypeStream7      = 19 // Redis 7.0 adds the first ID, the last deleted ID and entry counters.
	TypeSetListpack  = 20
	TypeStream72     = 21 // Redis 7.2 adds a consumer's active time.

	TypeHashTTLEarly         = 22 // Redis 7.4: hash fields expire.
	TypeHashListpackTTLEarly = 23
	TypeHashTTL              = 24
	TypeHashListpackTTL      = 25
	TypeStream86             = 26 // Redis 8.6 adds idempotent producers.
	TypeStream88             = 27 // Redis 8.8 adds pending entries that XNACK has released.
	typeArray                = 28 // Redis 8.8
	TypeTemplatePack         = 29 // Redis 8.10: all field names of a hash, then a listpack of the values.
	typeTemplatePackRef      = 30 // Only in files: like TypeTemplatePack, but refers to a shared template for the names.
	TypeTemplateList         = 31 // Like TypeTemplatePack, with the values as strings.
	typeTemplateListRef      = 32
	typeBitmap               = 33 // Redis 8.12
	TypeSetListpackTTL       = 34
	TypeSetTTL               = 35
	typeRateLimiter          = 36

	valkeyOffset       = 0x100
	TypeValkeyHashTTL  = valkeyOffset | 22 // Valkey 9.0
	typeValkeyPathHash = valkeyOffset | 23 // Valkey 9.2
	TypeValkeySetTTL   = valkeyOffset | 24 // Valkey 10
)

// TypeOf returns the type that a type byte stands for. f says whether Redis or Valkey wrote the byte.
func TypeOf(b byte, f Flavour) Type {
	if f == Valkey && b > TypeStream72 {
		return valkeyOffset | Type(b)
	}
	return Type(b)
}

// DataType is a data type of Redis, as TYPE reports it.
type DataType uint8

// The data types that Atoll has. Those of modules have their numbers from package keytype.
const (
	String DataType = iota + 1
	List
	Set
	ZSet
	Hash
	Stream

	JSON  = DataType(keytype.JSON)
	Bloom = DataType(keytype.Bloom)
)

// KeyType returns the type as package keytype numbers it, or keytype.None for 0.
func (t DataType) KeyType() keytype.Type {
	if t > Stream {
		return keytype.Type(t)
	}
	return [...]keytype.Type{String: keytype.String, List: keytype.List, Set: keytype.Set, ZSet: keytype.ZSet, Hash: keytype.Hash, Stream: keytype.Stream}[t]
}

// Packing is the format of a string that holds many elements.
type Packing uint8

// The packed formats.
const (
	Unpacked Packing = iota
	Listpack
	Ziplist
	Intset
	Zipmap
)

// TTLFormat says where a type stores the expiry of a hash field or a set member.
type TTLFormat uint8

// The formats of expiries.
const (
	NoTTL     TTLFormat = iota
	TTLBefore           // A length before the element: 0 for none, or 1 + the milliseconds since the value's earliest expiry.
	TTLAfter            // 8 bytes after the element: Unix milliseconds, or -1 for none.
	TTLPacked           // The listpack entry after the element: Unix milliseconds, or 0 for none.
)

// Layout describes how a value is encoded.
type Layout struct {
	DataType DataType // 0 for TypeModule, and if Atoll doesn't have the type.
	Packing  Packing
	TTL      TTLFormat

	minExpiry bool // The value starts with its earliest expiry, in 8 bytes.
}

var layouts = map[Type]Layout{
	TypeString: {DataType: String},

	TypeList:        {DataType: List},
	TypeListZiplist: {DataType: List, Packing: Ziplist},
	TypeQuicklist:   {DataType: List, Packing: Ziplist},
	TypeQuicklist2:  {DataType: List, Packing: Listpack},

	TypeSet:            {DataType: Set},
	TypeSetIntset:      {DataType: Set, Packing: Intset},
	TypeSetListpack:    {DataType: Set, Packing: Listpack},
	TypeSetListpackTTL: {DataType: Set, Packing: Listpack, TTL: TTLPacked, minExpiry: true},
	TypeSetTTL:         {DataType: Set, TTL: TTLBefore, minExpiry: true},
	TypeValkeySetTTL:   {DataType: Set, TTL: TTLAfter},

	TypeZSet:         {DataType: ZSet},
	TypeZSetText:     {DataType: ZSet},
	TypeZSetZiplist:  {DataType: ZSet, Packing: Ziplist},
	TypeZSetListpack: {DataType: ZSet, Packing: Listpack},

	TypeHash:                 {DataType: Hash},
	TypeHashZipmap:           {DataType: Hash, Packing: Zipmap},
	TypeHashZiplist:          {DataType: Hash, Packing: Ziplist},
	TypeHashListpack:         {DataType: Hash, Packing: Listpack},
	TypeHashListpackTTLEarly: {DataType: Hash, Packing: Listpack, TTL: TTLPacked},
	TypeHashListpackTTL:      {DataType: Hash, Packing: Listpack, TTL: TTLPacked, minExpiry: true},
	TypeHashTTLEarly:         {DataType: Hash, TTL: TTLBefore},
	TypeHashTTL:              {DataType: Hash, TTL: TTLBefore, minExpiry: true},
	TypeValkeyHashTTL:        {DataType: Hash, TTL: TTLAfter},
	TypeTemplatePack:         {DataType: Hash},
	TypeTemplateList:         {DataType: Hash},

	TypeStream5:  {DataType: Stream},
	TypeStream7:  {DataType: Stream},
	TypeStream72: {DataType: Stream},
	TypeStream86: {DataType: Stream},
	TypeStream88: {DataType: Stream},
}

// Layout returns the layout of values of the type.
func (t Type) Layout() Layout { return layouts[t] }
