import { GridError } from '#runtime/errors.ts';

/** A handler that explains the error of a route which an older coordinator lacks. `what` follows "too old". */
export function explainMissingRoute(what: string, fix = 'upgrade the coordinator'): (cause: unknown) => never {
  return (cause) => {
    if (!(cause instanceof GridError) || !cause.message.includes('there is no route')) throw cause;
    throw new GridError('NOT_FOUND', `this coordinator is too old ${what}`, { fix, cause });
  };
}
