import { DEFAULT_ASK_MS } from '#contract/deployments/limits.ts';
import type { Ask } from '#runtime/actor/declarations.ts';
import type { Protocol } from '#runtime/actor/protocol.ts';
import type { AskOptions, Ref, RefTarget } from '#runtime/actor/ref.ts';

type AskStub<Payload, Reply> = [Payload] extends [void]
  ? (payload?: undefined, options?: Partial<AskOptions>) => Promise<Reply>
  : (payload: Payload, options?: Partial<AskOptions>) => Promise<Reply>;

/** The messages of one entity. As for a client, an ask waits 60,000 ms unless it names a `timeoutMs`. */
export type EntityRef<P extends Protocol> = {
  readonly [K in keyof P['messages']]: P['messages'][K] extends Ask<infer Payload, infer Reply> ? AskStub<Payload, Reply> : Ref<P>[K];
};

/** A ref whose stubs take the arguments of a client's, and also need no `this`. */
export function entityRef<P extends Protocol>(protocol: P, target: RefTarget): Ref<P> & EntityRef<P> {
  const ref = new protocol.Ref(target);
  for (const name of protocol.kinds) {
    const value = (payload: unknown, options?: Partial<AskOptions> & { readonly idempotencyKey?: unknown }): unknown => {
      if (options?.idempotencyKey !== undefined)
        throw new TypeError(`only a client can give '${name}' an idempotencyKey: a message between entities gets its key from its turn`);
      const isAsk = protocol.messages[name]?.kind === 'ask';
      return isAsk ? target.ask(name, payload, options?.timeoutMs ?? DEFAULT_ASK_MS) : target.tell(name, payload);
    };
    Object.defineProperty(ref, name, { value });
  }
  return ref as Ref<P> & EntityRef<P>;
}
