package cli

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// errDeclined is the answer of a person who was asked, and didn't say yes.
var errDeclined = errors.New("nothing was changed")

// Terminal returns the terminal where somebody can be asked, or nil.
func (p *Program) Terminal() *os.File {
	if in, ok := p.Stdin.(*os.File); ok && term.IsTerminal(int(in.Fd())) {
		return in
	}
	return nil
}

// Confirm asks the person at a terminal, and returns errDeclined unless the answer is yes.
func (p *Program) Confirm(terminal *os.File, question string) error {
	fmt.Fprint(p.Stderr, question+" Type yes to confirm: ")
	line, err := bufio.NewReader(terminal).ReadString('\n')
	if err != nil || strings.TrimSpace(line) != "yes" {
		return errDeclined
	}
	return nil
}

// ConfirmLoss has a command that deletes data for good ask first, if there is somebody to ask: a script is taken at its word. It asks
// before the command runs, whose time is bounded. It asks nothing where loses says so.
func (p *Program) ConfirmLoss(c *cobra.Command, loses func() bool) {
	var yes bool
	c.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt before data is permanently deleted")
	before := c.PreRunE
	c.PreRunE = func(c *cobra.Command, args []string) error {
		if err := before(c, args); err != nil {
			return err
		}
		if in := p.Terminal(); in != nil && !yes && loses() {
			return p.Confirm(in, fmt.Sprintf("Permanently delete all data of %q?", args[0]))
		}
		return nil
	}
}
