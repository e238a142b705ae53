package main

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// clusterNameTimeout limits the query for the name of the cluster.
const clusterNameTimeout = 5 * time.Second

// nameCluster tells the user on stderr which cluster c is connected to. It sets c.description for use in a prompt, such
// as "cluster prod at n1:50051". Later calls print nothing.
func (a *app) nameCluster(ctx context.Context, c *connection, admin *client.Admin) {
	if c.description != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout/4, clusterNameTimeout)) // leave most of --timeout to the change
	defer cancel()
	text := "the cluster"
	// Older nodes report no name. After an error, the command's own request shows what is wrong.
	if name, _ := admin.ClusterName(ctx); name != "" {
		text = "cluster " + name
	}
	text += " at " + c.target.String() // Many clusters have the default name.
	c.description = output.EscapeLine(text)
	a.logf("using %s", c.description)
}
