/** Receives the parts of a streamed reply: the values that an entity's handler yields. */
export interface PartSink {
  /** The next part is not read before this has settled. */
  add(part: unknown): void | Promise<void>;
  /** All parts as a list, which is the reply if the handler returns no value. */
  list(): unknown;
}

type Source = AsyncIterable<unknown, unknown> | Iterable<unknown, unknown>;

export const isGenerator = (value: object): boolean => /^\[object (Async)?Generator]$/.test(Object.prototype.toString.call(value));
const isStream = (value: object): boolean => Symbol.asyncIterator in value || isGenerator(value);

async function drain(source: Source, sink: PartSink): Promise<unknown> {
  let reply: unknown;
  // Unlike a loop over the source itself, this keeps what it returns.
  async function* parts(): AsyncGenerator {
    reply = yield* source;
  }
  for await (const part of parts()) await sink.add(part);
  return reply === undefined ? sink.list() : reply;
}

/** Returns a handler's result. A generator or an async iterable is drained into the sink, and gives a promise of the reply. */
export function withParts(result: unknown, sinkOf: () => PartSink, isSource = isStream): unknown {
  if (result instanceof Promise) return result.then((value: unknown) => withParts(value, sinkOf, isSource));
  return typeof result === 'object' && result !== null && isSource(result) ? drain(result as Source, sinkOf()) : result;
}
