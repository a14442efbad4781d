package awsrole

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// AWS's standard variables. Errors name them, and quote no values, since a URL may have a secret.
const (
	envIdentityFile     = "AWS_WEB_IDENTITY_TOKEN_FILE"
	envRoleARN          = "AWS_ROLE_ARN"
	envSessionName      = "AWS_ROLE_SESSION_NAME"
	envSTSEndpoint      = "AWS_ENDPOINT_URL_STS"
	envRegion           = "AWS_REGION"
	envDefaultRegion    = "AWS_DEFAULT_REGION"
	envRelativeURI      = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
	envFullURI          = "AWS_CONTAINER_CREDENTIALS_FULL_URI"
	envContainerToken   = "AWS_CONTAINER_AUTHORIZATION_TOKEN"
	envContainerFile    = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"
	envInstanceEndpoint = "AWS_EC2_METADATA_SERVICE_ENDPOINT"
	envInstanceDisabled = "AWS_EC2_METADATA_DISABLED"
)

const (
	tokenBytesMax = 64 << 10
	byteOrderMark = "\ufeff"
)

var regionName = regexp.MustCompile(`^[a-z0-9-]+$`)

// containerAgents are the addresses of the agents of ECS and EKS Pod Identity, which have no TLS.
var containerAgents = []string{"169.254.170.2", "169.254.170.23", "fd00:ec2::23"}

// plan describes one fetch of credentials.
type plan struct {
	provider credentials.IAM // Without its Endpoint and Client.
	endpoint *url.URL
	token    string // The secret that identifies this process to the endpoint, if any.
}

// plan reads the environment and the token's file. It runs for each fetch, because Kubernetes replaces that file.
func (s *Source) plan() (*plan, error) {
	switch s.kind {
	case WebIdentity:
		return s.planWebIdentity()
	case Container:
		return s.planContainer()
	case Instance:
		return s.planInstance()
	}
	return nil, fmt.Errorf("the source must be %s, %s or %s", WebIdentity, Container, Instance)
}

func (s *Source) planWebIdentity() (p *plan, err error) {
	for _, name := range []string{envIdentityFile, envRoleARN} {
		if s.getenv(name) == "" {
			return nil, fmt.Errorf("%s is not set", name)
		}
	}
	p = new(plan)
	p.provider.EKSIdentity.TokenFile = s.getenv(envIdentityFile)
	p.provider.EKSIdentity.RoleARN = s.getenv(envRoleARN)
	p.provider.EKSIdentity.RoleSessionName = s.getenv(envSessionName)
	p.endpoint, err = s.stsEndpoint()
	if err != nil {
		return nil, err
	}
	p.token, err = s.readToken(envIdentityFile)
	return p, err
}

func (s *Source) stsEndpoint() (*url.URL, error) {
	if given := s.getenv(envSTSEndpoint); given != "" {
		return parseEndpoint(envSTSEndpoint, given)
	}
	region := cmp.Or(s.getenv(envRegion), s.getenv(envDefaultRegion))
	switch {
	case region == "" && strings.HasPrefix(s.getenv(envRoleARN), "arn:aws-"): // China and GovCloud have no global endpoint.
		return nil, fmt.Errorf("%s is not set, and the partition of %s has no global STS endpoint", envRegion, envRoleARN)
	case region == "":
		return url.Parse(credentials.DefaultSTSRoleEndpoint)
	case !regionName.MatchString(region):
		return nil, fmt.Errorf("%s or %s is not the name of a region, such as eu-central-1", envRegion, envDefaultRegion)
	case strings.HasPrefix(region, "cn-"):
		return url.Parse("https://sts." + region + ".amazonaws.com.cn")
	}
	return url.Parse("https://sts." + region + ".amazonaws.com")
}

func (s *Source) planContainer() (p *plan, err error) {
	if err := s.refuseOtherSources(envIdentityFile); err != nil {
		return nil, err
	}
	p = &plan{token: s.getenv(envContainerToken)}
	// This selects the provider's plain request to its Endpoint, whichever variable has given that.
	p.provider.Container.CredentialsRelativeURI = "/"
	p.endpoint, err = s.containerEndpoint()
	if err == nil && s.getenv(envContainerFile) != "" {
		p.token, err = s.readToken(envContainerFile)
	}
	return p, err
}

func (s *Source) containerEndpoint() (*url.URL, error) {
	if path := s.getenv(envRelativeURI); path != "" {
		if !strings.HasPrefix(path, "/") {
			return nil, fmt.Errorf("%s must begin with a slash", envRelativeURI)
		}
		return parseEndpoint(envRelativeURI, credentials.DefaultECSRoleEndpoint+path)
	}
	if s.getenv(envFullURI) == "" {
		return nil, fmt.Errorf("neither %s nor %s is set", envRelativeURI, envFullURI)
	}
	endpoint, err := parseEndpoint(envFullURI, s.getenv(envFullURI))
	if err == nil && endpoint.Scheme == "http" && !isLocalAgent(endpoint.Hostname()) {
		return nil, fmt.Errorf("%s must use https, or name a loopback address or one of %s", envFullURI, strings.Join(containerAgents, ", "))
	}
	return endpoint, err
}

func isLocalAgent(host string) bool {
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return host == "localhost"
	}
	return addr.IsLoopback() || slices.Contains(containerAgents, addr.String())
}

func (s *Source) planInstance() (*plan, error) {
	if err := s.refuseOtherSources(envIdentityFile, envRelativeURI, envFullURI); err != nil {
		return nil, err
	}
	if strings.EqualFold(s.getenv(envInstanceDisabled), "true") {
		return nil, fmt.Errorf("%s forbids asking the instance metadata service", envInstanceDisabled)
	}
	given := cmp.Or(s.getenv(envInstanceEndpoint), credentials.DefaultIAMRoleEndpoint)
	endpoint, err := parseEndpoint(envInstanceEndpoint, strings.TrimRight(given, "/"))
	return &plan{endpoint: endpoint}, err
}

// refuseOtherSources fails if one of the variables is set. The provider reads them from the process's environment, and would then
// speak that source's protocol to this source's endpoint.
func (s *Source) refuseOtherSources(names ...string) error {
	for _, name := range names {
		if s.getenv(name) != "" {
			return fmt.Errorf("%s is set, which selects another source: unset it, or change backup-credentials", name)
		}
	}
	return nil
}

func parseEndpoint(variable, text string) (*url.URL, error) {
	endpoint, err := url.Parse(text)
	if err != nil || endpoint.Hostname() == "" || endpoint.User != nil || !slices.Contains([]string{"http", "https"}, endpoint.Scheme) {
		return nil, fmt.Errorf("%s must give an http or https URL with a host, and without a user or password", variable)
	}
	return endpoint, nil
}

// readToken returns the content of the file that a variable names, without a byte order mark and surrounding white space.
func (s *Source) readToken(variable string) (string, error) {
	file, err := s.machine.Open(s.getenv(variable))
	if err != nil {
		return "", tokenFileError(variable, err)
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, tokenBytesMax+1))
	if err != nil {
		return "", tokenFileError(variable, err)
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(data), byteOrderMark))
	if token == "" || len(data) > tokenBytesMax {
		return "", fmt.Errorf("the file that %s names must have a token of 1 to %d bytes", variable, tokenBytesMax)
	}
	return token, nil
}

// tokenFileError leaves out the file's name, in case the variable was given the token itself.
func tokenFileError(variable string, err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}
	return fmt.Errorf("read the file that %s names: %w", variable, err)
}
