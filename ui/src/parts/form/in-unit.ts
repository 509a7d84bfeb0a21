/** A whole amount in a larger unit, with the fewest digits that still mean this amount: 5,368,709 bytes are 0.005 GiB. */
export function inUnit(amount: number, unit: number): number {
  for (let digits = 1; digits < 17; digits += 1) {
    const shown = Number((amount / unit).toPrecision(digits));
    if (Math.round(shown * unit) === amount) return shown;
  }
  return amount / unit;
}
