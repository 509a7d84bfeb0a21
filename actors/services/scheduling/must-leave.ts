/**
 * What must leave a machine so that something fits there: nothing if it fits already, and null if all candidates are not enough. Earlier
 * candidates leave first, and one whose resources turn out not to be needed stays.
 *
 * @param mayJoin whether a candidate may leave in addition to those that were chosen before it
 */
export function mustLeave<T>(
  candidates: readonly T[],
  fitsWithout: (gone: readonly T[]) => boolean,
  mayJoin: (candidate: T, chosen: readonly T[]) => boolean = () => true,
): T[] | null {
  let gone: T[] = [];
  let fits = fitsWithout(gone);
  for (const candidate of candidates) {
    if (fits) break;
    if (!mayJoin(candidate, gone)) continue;
    gone.push(candidate);
    fits = fitsWithout(gone);
  }
  if (!fits) return null;
  for (const candidate of gone.slice(0, -1).reverse()) {
    const fewer = gone.filter((other) => other !== candidate);
    if (fitsWithout(fewer)) gone = fewer;
  }
  return gone;
}
