import type { Context, Handlers } from '#runtime/actor/actor.ts';

import type { AnswersProtocol } from './answers.protocol.ts';

export interface AwaitedStatements {
  readonly handlers: Pick<Handlers<typeof AnswersProtocol>, 'signing' | 'signingOver'>;
  /** Stashes the current message while this completion's statement is awaited. */
  holdFor(id: string | undefined): void;
}

/** Tracks the completions that have reached their clients but are not signed yet. A request for such a receipt waits for the signature. */
export function awaitedStatements(context: Context<typeof AnswersProtocol>): AwaitedStatements {
  const awaited = new Set<string>();
  return {
    handlers: {
      signing({ id, generation }) {
        awaited.add(id);
        // A termination signal overtakes the generation's statement, so the actor sends itself a message, which arrives after the
        // statement.
        context.watch(generation, () => void context.self.signingOver(id));
      },
      signingOver(id) {
        awaited.delete(id);
        context.unstash();
      },
    },
    holdFor(id) {
      if (id !== undefined && awaited.has(id)) context.stash();
    },
  };
}
