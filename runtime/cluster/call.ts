import type { Protocol } from '#runtime/actor/protocol.ts';
import type { ActorRef, Admission, AskOptions } from '#runtime/actor/ref.ts';

/** A ref whose messages are called by name. Names come from other nodes, so each is first looked up in the protocol. */
type Stubs = Readonly<Record<string, (payload: unknown, options?: AskOptions) => unknown>>;

/** @throws RangeError when the protocol has no such tell */
export function tellByName(ref: ActorRef, protocol: Protocol, name: string, payload: unknown): Admission {
  return stubOf(ref, protocol, name, 'tell')(payload) as Admission;
}

/** @throws RangeError when the protocol has no such ask */
export async function askByName(ref: ActorRef, protocol: Protocol, name: string, payload: unknown, timeoutMs: number): Promise<unknown> {
  return stubOf(ref, protocol, name, 'ask')(payload, { timeoutMs });
}

/** @throws RangeError when the protocol has no such message */
export function checkName(protocol: Protocol, name: string, kind: 'tell' | 'ask'): void {
  const declared = Object.hasOwn(protocol.messages, name) ? protocol.messages[name] : undefined;
  if (declared?.kind !== kind) throw new RangeError(`protocol '${protocol.name}' has no ${kind} '${name}'`);
}

function stubOf(ref: ActorRef, protocol: Protocol, name: string, kind: 'tell' | 'ask'): Stubs[string] & {} {
  checkName(protocol, name, kind);
  // A ref has a stub for each message of its protocol.
  return ((ref as unknown as Stubs)[name] as Stubs[string] & {}).bind(ref);
}
