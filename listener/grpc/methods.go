package grpc

import (
	"maps"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// producerMethods and readMethods list the methods whose failures are counted. The responses of readMethods also count
// toward the in-flight limit.
var (
	producerMethods = map[string]bool{
		streamhousev1.StreamHouseService_Produce_FullMethodName:              true,
		streamhousev1.StreamHouseService_ProduceBatch_FullMethodName:         true,
		streamhousev1.StreamHouseService_ProduceConditional_FullMethodName:   true,
		streamhousev1.StreamHouseService_ProduceRecordBatches_FullMethodName: true,
		streamhousev1.StreamHouseService_ProduceStream_FullMethodName:        true,
		streamhousev1.StreamHouseService_CommitTransaction_FullMethodName:    true,
	}
	readMethods = map[string]bool{
		streamhousev1.StreamHouseService_Consume_FullMethodName:              true,
		streamhousev1.StreamHouseService_ConsumeRecordBatches_FullMethodName: true,
		streamhousev1.StreamHouseService_ConsumeStream_FullMethodName:        true,
		streamhousev1.StreamHouseService_ConsumePartitions_FullMethodName:    true,
		streamhousev1.QueueService_Receive_FullMethodName:                    true,
	}
)

// largeResponseMethods returns the methods whose responses count toward the in-flight limit.
func largeResponseMethods() map[string]bool {
	methods := maps.Clone(readMethods)
	methods[streamhousev1.SchemaService_ListSubjects_FullMethodName] = true
	methods[streamhousev1.SchemaService_ListSchemaVersions_FullMethodName] = true
	methods[streamhousev1.SchemaService_GetSchema_FullMethodName] = true
	methods[streamhousev1.SchemaService_GetSchemaSettings_FullMethodName] = true
	methods[streamhousev1.MirrorService_GetMirror_FullMethodName] = true
	methods[streamhousev1.QueueService_ListQueues_FullMethodName] = true
	methods[streamhousev1.QueueService_DescribeQueue_FullMethodName] = true
	methods[streamhousev1.QueueService_ListUnsettled_FullMethodName] = true
	return methods
}

// isConsumer reports whether a method's failures are counted as consumer errors.
func isConsumer(method string) bool {
	return readMethods[method] || method == streamhousev1.StreamHouseService_CommitOffset_FullMethodName ||
		method == streamhousev1.QueueService_Settle_FullMethodName
}
