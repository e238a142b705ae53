package duetime

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// nowMs is 2027-01-15T08:00:00Z.
const nowMs = 1_800_000_000_000

func TestEveryFormOfATimeIsUnderstood(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		at := time.Unix(minMs/1000+rng.Int64N((endMs-minMs)/1000), 0).In(time.FixedZone("", 3600*(rng.IntN(25)-12)))
		for _, text := range []string{
			fmt.Sprint(at.Unix()), fmt.Sprint(at.UnixMilli()), fmt.Sprint(at.UnixMicro()), fmt.Sprint(at.UnixNano()),
			fmt.Sprintf("%d.0", at.Unix()), fmt.Sprint(float64(at.UnixMilli())), fmt.Sprintf(" \"%d\"\n", at.UnixMilli()),
			at.Format(time.RFC3339), at.Format("2006-01-02 15:04:05.000000-07:00"), at.Format("2006-01-02t15:04:05-0700"),
			at.UTC().String(), at.UTC().String() + " m=+0.001",
			at.Format(time.RFC3339) + "[Europe/Paris]", string(binary.BigEndian.AppendUint64(nil, uint64(at.UnixMilli()))),
		} {
			ms, ok := Parse([]byte(text), nowMs)
			require.True(t, ok, "%q", text)
			require.Equal(t, at.UnixMilli(), ms, "%q", text)
		}
	}
}

func TestFractionsAreRoundedUp(t *testing.T) {
	for _, text := range []string{"1800000000000.25", "1800000000.0005", "1800000000000001", "1800000000000000001", "2027-01-15T08:00:00.0001Z"} {
		ms, ok := Parse([]byte(text), nowMs)
		require.True(t, ok, text)
		require.EqualValues(t, 1_800_000_000_001, ms, text)
	}
}

func TestImplausibleValuesAreReported(t *testing.T) {
	for text, fallback := range map[string]int64{
		"soon": 0, "tomorrow": 0, "10m": 0, "\x80\x01abcdef": 0, "NaN": 0, "Inf": 0, "2027-01-15T08:00:00": 0, "2027-01-15": 0,
		"2027-01-14": 0, "20270115080000": 20_270_115_080_000, "9223372036854775807": MaxMs,
	} {
		ms, ok := Parse([]byte(text), nowMs)
		require.False(t, ok, text)
		require.Equal(t, fallback, ms, text)
	}
}

func TestValuesThatAskForNoDelayAreDue(t *testing.T) {
	var zero time.Time
	binaryOf := func(n int64) string { return string(binary.BigEndian.AppendUint64(nil, uint64(n))) }
	for _, text := range []string{
		"", " ", `""`, "null", "None", "<nil>", "undefined", "0", "0.0", "1", "-1", "-1.5", "0.5", "60000", "86400000", "31536000000",
		"-99999999999999999999", fmt.Sprint(zero.Unix()), fmt.Sprint(zero.UnixMilli()), fmt.Sprint(zero.UnixNano()), zero.String(),
		zero.Format(time.RFC3339), "0001-01-01T00:00:00", "2027-01-13", "2020-05-01 12:00:00", "2027-01-14T00:00:01",
		binaryOf(0), binaryOf(1), binaryOf(-1), binaryOf(zero.UnixMilli()), binaryOf(math.MinInt64),
	} {
		ms, ok := Parse([]byte(text), nowMs)
		require.True(t, ok, "%q", text)
		require.Zero(t, ms, "%q", text)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("1800000000000.25"))
	f.Add([]byte("2027-01-15T08:00:00Z"))
	f.Fuzz(func(t *testing.T, value []byte) {
		ms, _ := Parse(value, nowMs)
		require.True(t, ms >= 0 && ms <= MaxMs, ms)
	})
}
