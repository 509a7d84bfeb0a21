// Reads a history of register calls as JSON from standard input, and prints Porcupine's verdict: Ok, Illegal or Unknown.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// The `Call` of workload.ts.
type call struct {
	Register, Kind  string
	Expected, Value int
	Start           int64
	End             *int64
	Found           *int
}

func main() {
	var calls []call
	if err := json.NewDecoder(os.Stdin).Decode(&calls); err != nil {
		log.Fatal(err)
	}
	registers := map[string][]porcupine.Operation{}
	for _, c := range calls {
		// A call without a reply may take effect at any later time.
		end := int64(math.MaxInt64)
		if c.End != nil {
			end = *c.End
		}
		registers[c.Register] = append(registers[c.Register], porcupine.Operation{Input: c, Call: c.Start, Return: end})
	}
	model := porcupine.Model{
		Init: func() interface{} { return 0 },
		Step: func(state, input, _ interface{}) (bool, interface{}) {
			c, value := input.(call), state.(int)
			isRight := c.Found == nil || *c.Found == value
			if c.Kind == "write" || (c.Kind == "swap" && c.Expected == value) {
				return isRight, c.Value
			}
			return isRight, value
		},
	}
	verdict := porcupine.Ok
	for _, history := range registers {
		if verdict == porcupine.Ok {
			verdict = porcupine.CheckOperationsTimeout(model, history, time.Minute)
		}
	}
	fmt.Print(verdict)
}
