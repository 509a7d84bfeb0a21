import type { Handlers } from './actor.ts';
import type { Protocol } from './protocol.ts';

/** Handlers that get the state of their actor before the payload. */
export type StateHandlers<Pr extends Protocol, State> = {
  readonly [K in keyof Handlers<Pr>]: Handlers<Pr>[K] extends (payload: infer P) => infer R ? (state: State, payload: P) => R : never;
};

/** For thousands of actors of one kind: they share the functions, whereas closures take 64 bytes for each actor and message. */
export function sharedHandlers<Pr extends Protocol, State>(table: StateHandlers<Pr, State>): (state: State) => Handlers<Pr> {
  const methods: Record<string, (this: { state: State }, payload: unknown) => unknown> = {};
  for (const [name, handle] of Object.entries<(state: State, payload: never) => unknown>(table)) {
    methods[name] = function (payload) {
      return handle(this.state, payload as never);
    };
  }
  return (state) => Object.assign(Object.create(methods) as Handlers<Pr>, { state });
}
