package namespacecmd

import (
	"fmt"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/tenant"
)

// The error texts of NAMESPACE follow Apache Kvrocks, for users who migrate from it.
const (
	errNamespaceExists   = family.Error("ERR the namespace already exists")
	errTokenExists       = family.Error("ERR the token already exists")
	errNamespaceNotFound = family.Error("ERR the namespace was not found")
	errDefaultDel        = family.Error("ERR forbidden to delete the default namespace")
	errDefaultAdd        = family.Error("ERR forbidden to add the default namespace")
	errDefaultSet        = family.Error("ERR forbidden to update the default namespace")
)

// Maximum lengths of the arguments of NAMESPACE, in bytes.
const (
	namespaceNameMax = 255
	secretMax        = 512
)

// Parse returns the request for the arguments of NAMESPACE ADD, SET or DEL, without its caller. It rejects invalid arguments,
// but only the metadata leader knows whether a name or a token is taken.
func Parse(op Op, args [][]byte, v *tenant.View, secretMin int) (call Call, refusal family.Error) {
	name := string(args[2])
	switch {
	case v.DefaultNamespace() != nil && (name == v.DefaultNamespace().Name || name == "default" && op != Add):
		return Call{}, defaultNamespaceError(op)
	case name == "" || len(name) > namespaceNameMax:
		return Call{}, "ERR the name of a namespace must be 1 to 255 bytes long"
	case !utf8.ValidString(name): // A protobuf string must be valid UTF-8.
		return Call{}, "ERR name is not valid UTF-8"
	case op == Add && (name == "*" || name == "default"): // These names are special in NAMESPACE GET and AUTH.
		return Call{}, family.Error("ERR the name of a namespace cannot be '" + name + "'")
	case op == Del:
		return Call{Op: op, Name: name}, ""
	}
	secret := args[3]
	if len(secret) < secretMin || len(secret) > secretMax {
		return Call{}, family.Error(fmt.Sprintf("ERR a token must be %d to %d bytes long", secretMin, secretMax))
	}
	return Call{Op: op, Name: name, TokenHash: v.HashSecret(secret)}, ""
}

// Refusal returns the error reply for the metadata leader's result, or "" if the change was made.
func Refusal(op Op, result Result) family.Error {
	switch result.Status {
	case OK:
		return ""
	case Exists:
		return errNamespaceExists
	case TokenExists:
		return errTokenExists
	case NotFound:
		return errNamespaceNotFound
	case Forbidden:
		return defaultNamespaceError(op)
	default:
		return family.Error("ERR " + result.Message)
	}
}

func defaultNamespaceError(op Op) family.Error {
	switch op {
	case Add:
		return errDefaultAdd
	case Del:
		return errDefaultDel
	default:
		return errDefaultSet
	}
}
