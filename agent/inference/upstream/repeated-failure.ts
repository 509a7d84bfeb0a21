import { ServedError } from '../http-engine/http-client.ts';
import { UnclassifiedError } from './upstream-chunks.ts';

/** Such a failure depends on the other requests of the moment, however often it recurs. */
const SHORTAGE = /memory|overload|capacity|busy|too many|rate.?limit|time.?out|timed out|unavailable|try again/i;

/**
 * Finds out whether an error without a status is a refusal. It is one if the server answers a probe, and then fails the request again with
 * the same words.
 *
 * @param mayRepeat false once the client has had output
 * @throws ServedError UNSUPPORTED for a refusal, and any other error as it is
 */
export async function refusingRepeatedFailure<T>(
  send: () => Promise<T>,
  probe: () => Promise<unknown>,
  mayRepeat: () => boolean,
): Promise<T> {
  try {
    return await send();
  } catch (first) {
    if (!(first instanceof UnclassifiedError) || first.code !== 'UPSTREAM' || SHORTAGE.test(first.message) || !mayRepeat()) throw first;
    await probe().catch(() => Promise.reject(first));
    return send().catch((second: unknown) => {
      if (!(second instanceof UnclassifiedError) || second.message !== first.message || !mayRepeat()) throw second;
      throw new ServedError('UNSUPPORTED', `its server answers other requests, and fails this one with ${first.message}`, {
        cause: second,
      });
    });
  }
}
