import { MIB } from '#contract/primitives.ts';
import { GridError } from '#runtime/errors.ts';
import { currentVersion, type DeploymentRow } from '#store/deployments.ts';

import { type CallAdmission, kindOf } from './admission.ts';
import type { DeploymentParts } from './deployment-parts.ts';
import type { CallOrder, CallResult } from './deployment.protocol.ts';

/** An answer has to fit into one message between coordinators. */
const MAX_ANSWER_LENGTH = 2 * MIB;

/** The name under which entities of this kind are stored. @throws GridError NOT_FOUND, CONFLICT */
export function requireKind(row: DeploymentRow, name: string): string {
  const current = currentVersion(row);
  const newest = row.versions?.[0];
  if (current === undefined && newest?.state === 'failed') {
    throw new GridError('CONFLICT', `no version of ${row.name} has loaded: ${newest.reason}`, {
      fix: 'correct the module, and deploy it again',
    });
  }
  if (current === undefined)
    throw new GridError('CONFLICT', `the first version of ${row.name} is still loading`, {
      fix: `\`corpgrid deployments show ${row.name}\` says what it waits for`,
    });
  const kind = kindOf(current.kinds, name);
  if (kind !== undefined) return kind.name;
  throw new GridError('NOT_FOUND', `${row.name} has no kind ${name}`, { fix: `use ${current.kinds.map((one) => one.name).join(', ')}` });
}

/** Admits the calls of one request, and answers it when all have ended or its time is over. */
export function takeCalls(
  { context, changes }: DeploymentParts,
  admission: CallAdmission,
  { kind, id, calls, timeoutMs, keyId }: CallOrder,
  answer: (results: readonly CallResult[]) => void,
): void {
  const to = { kind: requireKind(changes.row, kind), id };
  const results: (CallResult | undefined)[] = calls.map(() => undefined);
  const request = { hasUnstored: false, keyId };
  let left = calls.length;
  const timer = context.after(timeoutMs, finish);

  function finish(): void {
    timer.cancel();
    // A call that ends after the timeout must not count down to 0 and answer again.
    left = -1;
    const first = [];
    let length = 0;
    for (const result of results) {
      if (result === undefined || length > MAX_ANSWER_LENGTH) break;
      first.push(result);
      length += result.type === 'reply' ? result.value.length : JSON.stringify(result).length;
    }
    answer(first);
  }

  for (const [n, call] of calls.entries()) {
    const ended = (result: CallResult): void => {
      results[n] = result;
      if ((left -= 1) === 0) finish();
    };
    admission.arrive({ ...call, to, from: null, request, answer: ended });
  }
}
