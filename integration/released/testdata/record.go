// This file is built into the released program to write down what its nodes say to each other, and the forms of it.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	frameMax = 16 << 10
	alikeMax = 50 // frames that have the same fields
)

type recorder struct {
	encoding.CodecV2
	mu   sync.Mutex
	file *os.File
	seen map[string]int
}

func init() {
	dir := os.Getenv("FRAMES_DIR")
	if dir == "" {
		return
	}
	file, err := os.Create(filepath.Join(dir, fmt.Sprint(os.Getpid())))
	if err != nil {
		panic(err)
	}
	set := &descriptorpb.FileDescriptorSet{}
	protoregistry.GlobalFiles.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		set.File = append(set.File, protodesc.ToFileDescriptorProto(f))
		return true
	})
	forms, err := proto.Marshal(set)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "forms"), forms, 0o600)
	}
	if err != nil {
		panic(err)
	}
	encoding.RegisterCodecV2(&recorder{CodecV2: encoding.GetCodecV2("proto"), file: file, seen: map[string]int{}})
}

func (r *recorder) Marshal(v any) (mem.BufferSlice, error) {
	out, err := r.CodecV2.Marshal(v)
	if m, ok := v.(proto.Message); ok && err == nil && out.Len() <= frameMax {
		r.record(m.ProtoReflect(), out.Materialize())
	}
	return out, err
}

func (r *recorder) record(m protoreflect.Message, wire []byte) {
	form := string(m.Descriptor().FullName()) + " " + strings.Join(fields(nil, "", m), " ")
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.seen[form]++; r.seen[form] > alikeMax {
		return
	}
	text, err := protojson.Marshal(m.Interface())
	if err != nil {
		panic(err)
	}
	line, err := json.Marshal(map[string]any{"type": m.Descriptor().FullName(), "form": form, "wire": wire, "fields": json.RawMessage(text)})
	if err != nil {
		panic(err)
	}
	if _, err := r.file.Write(append(line, '\n')); err != nil {
		panic(err)
	}
}

// fields returns which fields a message has, those of messages inside too.
func fields(list []string, at string, m protoreflect.Message) []string {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		name := at + string(f.Name())
		list = append(list, name)
		switch {
		case f.IsMap(), f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				list = fields(list, name+".", v.List().Get(i).Message())
			}
		default:
			list = fields(list, name+".", v.Message())
		}
		return true
	})
	slices.Sort(list)
	return slices.Compact(list)
}
