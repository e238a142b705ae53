package kafka

import (
	"context"
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
)

// softwareNameRegexp matches a valid client software name or version.
var softwareNameRegexp = regexp.MustCompile(`^[a-zA-Z0-9]([-.a-zA-Z0-9]*[a-zA-Z0-9])?$`)

// apiVersions handles ApiVersions v0-v4 (KIP-35, KIP-511, KIP-584).
func (c *requestContext) apiVersions(_ context.Context, r *kmsg.ApiVersionsRequest) (kmsg.Response, error) {
	if r.Version >= 3 && (!softwareNameRegexp.MatchString(r.ClientSoftwareName) || !softwareNameRegexp.MatchString(r.ClientSoftwareVersion)) {
		return c.versions(r.Version, codeInvalidRequest), nil
	}
	if r.Version >= 3 {
		c.producer.assumeRetries()
	}
	return c.versions(r.Version, 0), nil
}

// groupFeature tells clients that the cluster supports the consumer group protocol of KIP-848.
const groupFeature = "group.version"

// transactionFeature tells clients which version of the transaction protocol the cluster supports (KIP-890).
const transactionFeature = "transaction.version"

// shareFeature tells clients that the cluster supports share groups (KIP-932), at level 2 with dead letters (KIP-1191).
const shareFeature = "share.version"

// versions returns an ApiVersions response that lists every supported request. If a client sends an unsupported version
// of ApiVersions, the response is encoded as v0.
func (s *Server) versions(version, code int16) *kmsg.ApiVersionsResponse {
	res := kmsg.NewPtrApiVersionsResponse()
	res.Version, res.ErrorCode = version, code
	level := s.broker.View().FeatureLevel()
	for _, key := range slices.Sorted(maps.Keys(s.apis)) {
		a, ok := s.apiAt(key, level)
		if !ok {
			continue
		}
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = key.Int16(), a.advertisedMin, a.advertisedMax
		res.ApiKeys = append(res.ApiKeys, k)
	}
	// Java clients 3.3 to 3.7 fail on a supported feature whose minimum level is 0. By sending v4, a client signals
	// that it accepts such a feature (KAFKA-17011).
	if version >= 4 {
		res.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{
			{Name: groupFeature, MaxVersion: 1}, {Name: transactionFeature, MaxVersion: 2}, {Name: shareFeature, MaxVersion: 2},
		}
	}
	res.FinalizedFeatures, res.FinalizedFeaturesEpoch = []kmsg.ApiVersionsResponseFinalizedFeature{{Name: groupFeature, MaxVersionLevel: 1, MinVersionLevel: 1}}, 0
	if level >= fsm.FeatureLevelTransactions {
		// Clients keep the features with the highest epoch that any node has reported.
		res.FinalizedFeaturesEpoch = fsm.FeatureLevelTransactions
		res.FinalizedFeatures = append(res.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: transactionFeature, MaxVersionLevel: 2, MinVersionLevel: 2})
	}
	if level >= fsm.FeatureLevelQueues {
		res.FinalizedFeaturesEpoch = fsm.FeatureLevelQueues
		res.FinalizedFeatures = append(res.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: shareFeature, MaxVersionLevel: 2, MinVersionLevel: 2})
	}
	return res
}
