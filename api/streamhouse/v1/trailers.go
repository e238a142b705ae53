package streamhousev1

// UnfitTrailer is the gRPC trailer with which a sick node advises the client of a unary RPC to prefer other nodes.
const UnfitTrailer = "streamhouse-unfit"

// ClusterIDHeader is the gRPC header with which a client names the cluster that it expects. A node of another cluster
// rejects the RPC with WRONG_CLUSTER before it reads the request. If a unary RPC lacks the header, the node returns the
// ID of its cluster in a trailer of the same name.
const ClusterIDHeader = "streamhouse-cluster-id"

// ClientIDHeader is the gRPC and HTTP header with which a client names itself to operators. Its value is
// percent-encoded, because a header can carry only printable ASCII.
const ClientIDHeader = "streamhouse-client-id"
