package streamhousev1

// UnfitTrailer is the gRPC trailer with which a sick node advises the client of a unary RPC to prefer other nodes.
const UnfitTrailer = "streamhouse-unfit"
