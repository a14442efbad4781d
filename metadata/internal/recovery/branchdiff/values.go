package branchdiff

import (
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// valueBytesMax bounds the strings that DescribeFields shows.
const valueBytesMax = 40

// DescribeFields is DifferentFields with both values after each name, if they are short scalars. It never shows bytes or nested records,
// which may hold secrets.
func DescribeFields[M proto.Message](winner, loser M, ignored ...string) []string {
	names := DifferentFields(winner, loser, ignored...)
	for i, name := range names {
		field := winner.ProtoReflect().Descriptor().Fields().ByName(protoreflect.Name(name))
		was := shortValue(loser, field)
		is := shortValue(winner, field)
		if was != "" && is != "" {
			names[i] = fmt.Sprintf("%s (was %s, is %s)", name, was, is)
		}
	}
	return names
}

// shortValue returns "" for a value that is not to be shown.
func shortValue(record proto.Message, field protoreflect.FieldDescriptor) string {
	if field.IsList() || field.Message() != nil || field.Kind() == protoreflect.BytesKind {
		return ""
	}
	value := record.ProtoReflect().Get(field)
	if field.Enum() != nil {
		return enumName(field.Enum(), value.Enum())
	}
	if field.Kind() != protoreflect.StringKind {
		return value.String()
	}
	if len(value.String()) > valueBytesMax {
		return ""
	}
	return strconv.Quote(value.String())
}

// enumName spells ROLE_READ_ONLY as read-only.
func enumName(enum protoreflect.EnumDescriptor, number protoreflect.EnumNumber) string {
	value := enum.Values().ByNumber(number)
	if value == nil {
		return ""
	}
	first := string(enum.Values().Get(0).Name())
	prefix := first[:strings.LastIndex(first, "_")+1]
	name := strings.TrimPrefix(string(value.Name()), prefix)
	return strings.ReplaceAll(strings.ToLower(name), "_", "-")
}
