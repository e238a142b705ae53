package kafka

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/record"
)

// transactionalProduce returns a request with one transactional batch for partition 0 of the topic "t".
func transactionalProduce(t *testing.T) *kmsg.ProduceRequest {
	t.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: 1, Transactional: true})
	b.Append(record.Record{Value: []byte("v")})
	batch, err := b.Build()
	require.NoError(t, err)
	r := produceRequest("v")
	r.TransactionID, r.TimeoutMillis, r.Topics[0].Partitions[0].Records = new("id"), 30_000, batch
	return r
}

// Until all nodes support transactions, a node neither advertises nor accepts them.
func TestTransactionsFollowFeatureLevel(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelTransactions-1)
	f.Meta.CreateTopic(t, "t", 1, nil)
	c := f.dial(t)
	advertised := func() (versions map[kmsg.Key]int16, transactionVersion int16, epoch int64) {
		res := roundTrip(t, c, &kmsg.ApiVersionsRequest{Version: 4, ClientSoftwareName: "x", ClientSoftwareVersion: "1"}, &kmsg.ApiVersionsResponse{})
		versions = make(map[kmsg.Key]int16)
		for _, k := range res.ApiKeys {
			versions[kmsg.Key(k.ApiKey)] = k.MaxVersion
		}
		for _, feature := range res.FinalizedFeatures {
			if feature.Name == transactionFeature {
				transactionVersion = feature.MaxVersionLevel
			}
		}
		return versions, transactionVersion, res.FinalizedFeaturesEpoch
	}
	versions, transactionVersion, oldEpoch := advertised()
	require.NotContains(t, versions, kmsg.EndTxn)
	require.EqualValues(t, 11, versions[kmsg.Produce])
	require.Zero(t, transactionVersion)
	find := &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: transactionKey, CoordinatorKeys: []string{"id"}}
	found := roundTrip(t, c, find, &kmsg.FindCoordinatorResponse{}).Coordinators[0]
	require.Equal(t, codeUnsupportedVersion, found.ErrorCode)
	require.Contains(t, *found.ErrorMessage, "feature level 10")
	initRequest := &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: new("id"), TransactionTimeoutMillis: 1000, ProducerID: -1, ProducerEpoch: -1}
	require.Equal(t, codeUnsupportedVersion, roundTrip(t, c, initRequest, &kmsg.InitProducerIDResponse{}).ErrorCode)
	require.Equal(t, codeUnsupportedVersion, roundTrip(t, c, transactionalProduce(t), &kmsg.ProduceResponse{}).Topics[0].Partitions[0].ErrorCode)

	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelTransactions)
	versions, transactionVersion, newEpoch := advertised()
	require.EqualValues(t, 5, versions[kmsg.EndTxn])
	require.EqualValues(t, 12, versions[kmsg.Produce])
	require.EqualValues(t, 2, transactionVersion)
	require.Greater(t, newEpoch, oldEpoch)
}

// A write whose coordinator does not respond gets a code that every producer retries, and is not stored.
func TestProduceWithoutTransactionCoordinator(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	for _, s := range f.Shards {
		s.Set(func() { s.OnTransaction = func(shard.TransactionRequest) error { return errors.New("no response") } })
	}
	c := f.dial(t)
	require.Equal(t, codeNotEnoughReplicas, roundTrip(t, c, transactionalProduce(t), &kmsg.ProduceResponse{}).Topics[0].Partitions[0].ErrorCode)
	require.Empty(t, f.Shards[0].Batches(t, id))
}

// An error that does not prove the outcome of a request gets a code that clients retry.
func TestUnclearTransactionErrorsAreRetriable(t *testing.T) {
	for _, err := range []error{
		routing.OutcomeUnknown(txn.ErrFenced), routing.NoLeader(1, nil), shard.ErrUnknownOutcome, shard.ErrDiskFull, shard.ErrLogFull, shard.ErrClosed,
		txn.ErrNotReady, txn.ErrTooManyIDs, context.DeadlineExceeded, context.Canceled, errors.New("unexpected"),
		reason.New(reason.FeatureLevelTooLow, "stale metadata"), reason.New(reason.Unauthenticated, "expired"),
	} {
		for version := range int16(6) {
			require.Contains(t, []int16{codeNotCoordinator, codeCoordinatorLoading, codeCoordinatorNotAvailable}, transactionCode(err, &kmsg.EndTxnRequest{Version: version}), err)
			code := txnOffsetCommitCode(&broker.CoordinatorError{Err: err}, &kmsg.TxnOffsetCommitRequest{Version: version})
			require.Contains(t, []int16{codeCoordinatorLoading, codeCoordinatorNotAvailable}, code, err)
		}
		var p kmsg.ProduceResponseTopicPartition
		setProduceError(&p, &kmsg.ProduceRequest{Version: 3}, &broker.PartitionWrite{Err: &broker.CoordinatorError{Err: err}}, false)
		require.Equal(t, codeNotEnoughReplicas, p.ErrorCode, err)
	}
}

// The connection rule works only on the node that accepted the connection.
func TestTransactionalRequestsAreNotForwarded(t *testing.T) {
	_, ok := forwardedGroup(&kmsg.TxnOffsetCommitRequest{Group: "g"})
	require.False(t, ok)
}

func TestIDPatternMatchesWholeIDs(t *testing.T) {
	require.Nil(t, compileIDPattern("a)(b"))
	for pattern, want := range map[string]bool{"a|ab": true, "a": false, "b": false, `\Qab`: true, "(?i)AB": true} {
		require.Equal(t, want, compileIDPattern(pattern).MatchString("ab"), pattern)
	}
}
