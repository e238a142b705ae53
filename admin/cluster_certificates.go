package admin

import (
	"slices"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// These describe a node that is unfit because of a certificate. Only the status knows this cause.
const (
	certificateCause       = "certificate"
	certificateDescription = "its connections to the other nodes fail because of a certificate"
)

// blameCertificates corrects the cause of the nodes that blame their network while TLS handshakes with them fail. A
// node measures only that its echoes do not return, and the other ends know why.
func blameCertificates(nodes []*streamhousev1.NodeStatus) {
	failsHandshakes := make(map[string]bool)
	for _, n := range nodes {
		for _, f := range n.GetReport().GetLinkFaults() {
			if f.GetKind() == string(client.LinkTLS) {
				failsHandshakes[n.GetNodeId()], failsHandshakes[f.GetNodeId()] = true, true
			}
		}
	}
	for _, n := range nodes {
		f := n.GetFitness()
		i := slices.Index(f.GetCauses(), fitness.Network.String())
		if i >= 0 && f.GetState() == string(client.FitnessUnfit) && failsHandshakes[n.GetNodeId()] {
			f.Causes[i] = certificateCause
			f.Description = strings.Replace(f.GetDescription(), fitness.Network.Description(), certificateDescription, 1)
		}
	}
}
