package lua_test

import (
	"errors"
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/script/lua"
)

func Example() {
	s := lua.New()
	if err := s.OpenLibraries(); err != nil {
		fmt.Println(err)
		return
	}
	shout := func(c *lua.Call) error { return c.Return(c.String(strings.ToUpper(c.StringArg(1)) + "!")) }
	if err := s.SetGlobal(lua.Constant("shout"), s.NewFunction("shout", shout)); err != nil {
		fmt.Println(err)
		return
	}
	s.FinishSetup()

	for _, source := range []string{
		"return shout('hello'), 1 / 4",
		"shout()",
		"string.rep = nil",
		"return KEY",
		"while true do pcall(shout) end",
	} {
		p, err := lua.Compile(source, "@user_script")
		if err != nil {
			fmt.Println(err)
			continue
		}
		results, err := s.Run(p, lua.Limits{Steps: 1e6, Bytes: 1 << 20})
		var killed *lua.Killed
		switch {
		case errors.As(err, &killed):
			fmt.Println("ended:", err)
		case err != nil:
			fmt.Println(err)
		default:
			text, _ := results[0].AsString()
			number, _ := results[1].AsNumber()
			fmt.Println(text, number)
		}
		s.Reset()
	}
	// Output:
	// HELLO! 0.25
	// user_script:1: bad argument #1 to 'shout' (string expected, got no value)
	// user_script:1: Attempt to modify a readonly table
	// user_script:1: Script attempted to access nonexistent global variable 'KEY'
	// ended: script took too many steps
}
