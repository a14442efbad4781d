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

// errDeclined means that the user didn't answer yes to a confirmation prompt.
var errDeclined = errors.New("nothing was changed")

// Terminal returns stdin if it is a terminal, and nil otherwise.
func (p *Program) Terminal() *os.File {
	if in, ok := p.Stdin.(*os.File); ok && term.IsTerminal(int(in.Fd())) {
		return in
	}
	return nil
}

// Confirm asks a question on the terminal, and returns errDeclined unless the answer is "yes".
func (p *Program) Confirm(terminal *os.File, question string) error {
	fmt.Fprint(p.Stderr, question+" Type yes to confirm: ")
	line, err := bufio.NewReader(terminal).ReadString('\n')
	if err != nil || strings.TrimSpace(line) != "yes" {
		return errDeclined
	}
	return nil
}

// AddDeleteConfirmation adds --yes and a confirmation prompt to a command that permanently deletes data. The user is only
// prompted if stdin is a terminal and the callback loses returns true. The prompt comes before the command runs, so it
// doesn't count against --timeout. question is a format string, and receives the command's first argument.
func (p *Program) AddDeleteConfirmation(c *cobra.Command, question string, loses func() bool) {
	var yes bool
	c.Flags().BoolVarP(&yes, "yes", "y", false, "skip the confirmation prompt before data is permanently deleted")
	before := c.PreRunE
	c.PreRunE = func(c *cobra.Command, args []string) error {
		if err := before(c, args); err != nil {
			return err
		}
		if in := p.Terminal(); in != nil && !yes && loses() {
			return p.Confirm(in, fmt.Sprintf(question, args[0]))
		}
		return nil
	}
}
