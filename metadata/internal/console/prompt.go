package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/redis/keytype"
	"github.com/atolldb/atoll/rpc/adminapi"
)

type promptPage struct {
	DB          string
	NamespaceID string
	Commands    []adminapi.CommandHelp
	Line        string // What to leave in the input, after a command that was not run.
	Confirm     bool   // The command in Line needs the namespace's name typed.
	Ran         string // The command that was submitted, as it is shown.
	Reply       *adminapi.Reply
	Err         error
}

// showPrompt shows the prompt, and runs a submitted command. The script moves the outcome into the page's transcript.
func showPrompt(r *request, failure error) error {
	page := promptPage{DB: r.FormValue("db"), NamespaceID: r.formNamespaceID()}
	if r.Method == http.MethodPost {
		page.Err = page.runCommand(r, failure)
	} else if command := keytype.ByAPIName(r.FormValue("type")).AddCommand; command != "" {
		// A link chooses only the key, so that it can't put a harmful command under the user's Enter key.
		page.Line = command + " " + quoteArgument(adminapi.Unescape(r.FormValue("key"))) + " "
	}
	if failure == nil && r.Header.Get(refreshHeader) == "" { // The script keeps the list that it has.
		list, err := r.api.Commands(r.Context(), r.Name)
		if page.Commands = list.Commands; page.Err == nil {
			page.Err = err
		}
	}
	r.Title = "Prompt"
	render(r, statusOf(page.Err), "prompt", page)
	return nil
}

func (p *promptPage) runCommand(r *request, failure error) error {
	line := strings.TrimSpace(r.PostFormValue("command"))
	if line == "" {
		return failure
	}
	name := strings.ToUpper(adminapi.Unescape(strings.NewReplacer(`"`, "", "'", "").Replace(strings.Fields(line)[0])))
	p.Ran, p.Line = line, line
	switch name {
	case "AUTH", "HELLO": // Their arguments may contain a token.
		p.Ran, p.Line = name+" …", ""
	case "FLUSHALL", "FLUSHDB":
		if p.Confirm = !r.userTypedName(r.Name); p.Confirm {
			failure = cmp.Or[error](failure, problem(http.StatusUnprocessableEntity, "%s deletes all keys at once. Type the namespace's name to confirm.", name))
		}
	}
	db, err := r.numberParam("db", 32)
	if err := cmp.Or(failure, err, r.checkSameNamespace()); err != nil {
		return err
	}
	reply, err := r.api.RunCommand(r.Context(), r.Name, adminapi.RunCommand{DB: uint32(db), Command: line})
	if err != nil {
		return err
	}
	// These commands reply with a report. In any other string, a carriage return is the user's data and stays visible.
	if reply.Kind == adminapi.ReplyString && slices.Contains([]string{"INFO", "CLIENT", "LATENCY", "MEMORY"}, name) {
		reply.Kind, reply.Value.Text = adminapi.ReplyStatus, strings.ReplaceAll(reply.Value.Text, adminapi.EscapeLines("\r\n"), "\n")
	}
	p.Reply, p.Line = &reply, ""
	return nil
}
