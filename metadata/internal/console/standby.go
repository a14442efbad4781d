package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/atolldb/atoll/rpc/adminapi"
)

// A standby region has no leader while the active one is gone, so the API answers nothing but the promotion, whose token it checks
// in the node's own metadata. The console then shows the promotion's dry run in place of every page, and signs people in with it.

type standbyPage struct {
	Cause   string // Why the node has no leader.
	DryRun  section[adminapi.RegionPromotion]
	Command string // Promotes the region.
	// NeedsAdmin means that the user may not see the dry run.
	NeedsAdmin bool
}

// regionalCause returns why the node has no leader, if err says that it may be the loss of another region, and otherwise "".
func regionalCause(err error) string {
	refusal, ok := errors.AsType[*adminapi.Problem](err)
	if !ok || refusal.Code() != adminapi.CodeNoLeader {
		return ""
	}
	for _, field := range refusal.Errors {
		if field.Location == adminapi.LocationRegion {
			return field.Message
		}
	}
	return ""
}

// identify asks the API who a client's user is. The API waits long for a leader, and on a standby alone the dry run has yet to follow.
// So the first attempt is shorter.
func identify(ctx context.Context, api *adminapi.Client, namespace string) (adminapi.Caller, error) {
	first, cancel := context.WithTimeout(ctx, sectionWait)
	defer cancel()
	caller, err := api.Caller(first, namespace)
	if err == nil || first.Err() == nil || regionalCause(err) != "" {
		return caller, err
	}
	return api.Caller(ctx, namespace)
}

func dryRunPromotion(ctx context.Context, api *adminapi.Client) (adminapi.RegionPromotion, error) {
	return api.PromoteRegion(ctx, adminapi.PromoteRegion{DryRun: true})
}

// checkToken returns a token's tenant, or an error if the token may not sign in.
func (r *request) checkToken(token string) (tenantKey, error) {
	api := r.client(token)
	caller, err := identify(r.Context(), api, "")
	cause := regionalCause(err)
	if cause == "" {
		return tenantOf(caller), err
	}
	_, err = dryRunPromotion(r.Context(), api)
	refusal, refused := errors.AsType[*adminapi.Problem](err)
	switch {
	case refused && refusal.Code() == adminapi.CodePrecondition: // The token is valid, and the page will say what is missing.
		return 0, nil
	case statusOf(err) == http.StatusForbidden:
		return 0, problem(http.StatusServiceUnavailable, "This metadata node %s. Only an admin token can sign in meanwhile.", cause)
	}
	return 0, err
}

// showStandby shows what a promotion of this region would continue with. It fails if the user's token is not valid.
func (r *request) showStandby(cause string) error {
	page := standbyPage{Cause: cause}
	page.DryRun.Value, page.DryRun.Err = dryRunPromotion(r.Context(), r.api)
	status := statusOf(page.DryRun.Err)
	if status == http.StatusUnauthorized {
		return page.DryRun.Err
	}
	page.NeedsAdmin = status == http.StatusForbidden || regionalCause(page.DryRun.Err) != ""
	page.Command = "atoll region promote " + page.DryRun.Value.Region + " --accept-loss"
	switch {
	case r.console.isProxyHost(r.Host): // The proxy may not pass on the API.
	case r.TLS != nil:
		page.Command += " --admin-addr https://" + r.Host
	default:
		page.Command += " --admin-addr " + r.Host
	}
	r.frame = frame{Title: "Standby region", Live: true}
	render(r, http.StatusServiceUnavailable, "standby", page)
	return nil
}
