/** Streams one JSON array with one element per line, so that neither writer nor reader must hold all of it in memory. */
export async function* jsonArray(portions: AsyncIterable<readonly unknown[]> | Iterable<readonly unknown[]>): AsyncGenerator<string> {
  let before = '[\n';
  for await (const portion of portions) {
    if (portion.length === 0) continue;
    yield before + portion.map((element) => JSON.stringify(element)).join(',\n');
    before = ',\n';
  }
  yield before === '[\n' ? '[]' : '\n]\n';
}
