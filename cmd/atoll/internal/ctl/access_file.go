package ctl

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/cmd/atoll/internal/yamlfile"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func readSignInRules(file string, stdin io.Reader) (rules []adminapi.SignInRule, err error) {
	if file == "" {
		return nil, errors.New("--file is required: give a file, or - for stdin")
	}
	data, err := readFileOrStdin(file, stdin)
	if err != nil {
		return nil, err
	}
	documents, err := yamlfile.Parse(data, ruleScalarKind)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	documents = slices.DeleteFunc(documents, yamlfile.IsNull)
	if len(documents) != 1 { // With --prune, rules that aren't read would be removed.
		return nil, fmt.Errorf("%s must have exactly one list of rules; write [] for none", file)
	}
	var specs []signInRuleSpec
	if err := yamlfile.Decode(documents[0], &specs); err != nil {
		return nil, fmt.Errorf("%s must be a list of rules: %w", file, err)
	}
	for _, spec := range specs {
		if slices.ContainsFunc(rules, func(r adminapi.SignInRule) bool { return r.Name == spec.Name }) {
			return nil, fmt.Errorf("%s has the rule %q twice", file, spec.Name)
		}
		if len(spec.Claims) == 0 {
			return nil, fmt.Errorf("%s: the rule %q needs claims", file, spec.Name)
		}
		rules = append(rules, adminapi.SignInRule(spec))
	}
	return rules, nil
}

// signInRuleSpec is an adminapi.SignInRule in a file.
type signInRuleSpec struct {
	Name            string            `yaml:"name"`
	Claims          map[string]string `yaml:"claims"`
	Role            string            `yaml:"role"`
	NamespaceLabels map[string]string `yaml:"namespace-labels"`

	AllowUnverifiedEmail bool `yaml:"allow-unverified-email"`

	Issuer string `yaml:"issuer"`
}

// ruleScalarKind is the yamlfile.Schema of a file of sign-in rules.
func ruleScalarKind(keys []string) yamlfile.Kind {
	switch {
	case len(keys) == 1:
		return yamlfile.Word
	case keys[0] == "namespace-labels":
		return yamlfile.Text | yamlfile.MayBeBlank
	}
	return yamlfile.Text
}

// UnmarshalYAML accepts underscores in keys, and spells the claims' booleans as a provider does.
func (s *signInRuleSpec) UnmarshalYAML(n *yaml.Node) error {
	type fields signInRuleSpec
	if err := decodeFields(n, (*fields)(s), nil); err != nil {
		return err
	}
	var typed struct {
		Claims map[string]yaml.Node `yaml:"claims"`
	}
	if err := n.Decode(&typed); err != nil {
		return err
	}
	for name, node := range typed.Claims {
		value := yamlfile.Resolve(&node)
		// The claims email_verified and phone_number_verified are booleans, so YAML's yes and no are too.
		isBoolean := value.ShortTag() == "!!bool" || name == "email_verified" || name == "phone_number_verified"
		var on bool
		if isBoolean && value.Decode(&on) == nil {
			s.Claims[name] = strconv.FormatBool(on)
		}
	}
	return nil
}
