package prompt

import (
	"context"
	"io"
)

// Deprecated: Use RunScript.
func (c *Client) Script(ctx context.Context, in io.Reader) error { return c.RunScript(ctx, in) }
