package slots

// Usage says how much of one of a shard's limits is used.
type Usage struct {
	// Name says what the limit counts, such as "committed offsets". Nodes exchange it, so it must not change.
	Name        string
	Used, Limit int64
}

// MoveFillPercent is the part of a limit up to which moves may fill a shard. The rest is for the clients, whose state
// keeps growing during a move.
const MoveFillPercent = 95

// Spare returns how much moves may still add.
func (u Usage) Spare() int64 { return max(u.Limit*MoveFillPercent/100-u.Used, 0) }
