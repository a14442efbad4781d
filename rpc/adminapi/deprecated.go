package adminapi

import "context"

// Deprecated: Use BeginCARotation.
func (c *Client) BeginAuthority(ctx context.Context, opts ...Option) (ChangedAuthority, error) {
	return c.BeginCARotation(ctx, opts...)
}

// Deprecated: Use FinishCARotation.
func (c *Client) FinishAuthority(ctx context.Context, in FinishAuthority, opts ...Option) (ChangedAuthority, error) {
	return c.FinishCARotation(ctx, in, opts...)
}
