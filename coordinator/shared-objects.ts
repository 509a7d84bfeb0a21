import type { NodeRow } from '#runtime/cluster/cluster-store.ts';
import { GridError } from '#runtime/errors.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import type { Objects } from '#runtime/objects/objects.ts';

/** Returns the status of another coordinator's response to this request; null if it is unreachable. */
export type AskPeer = (url: URL, method: 'GET' | 'HEAD') => Promise<number | null>;

export interface SharedObjectsOptions {
  readonly objects: Pick<Objects, 'put' | 'delete' | 'presignGet'>;
  /** Whether this coordinator stores objects as files. */
  readonly onDisk: boolean;
  readonly others: readonly Pick<NodeRow, 'address'>[];
  /** Unique content for the test object. */
  readonly mark: string;
  readonly ask?: AskPeer;
}

const TTL_SECONDS = 60;
const WITHIN_MS = 5_000;
/** An unsigned URL. A disk store refuses it, and a coordinator that uses S3 answers 404. */
const UNSIGNED = `/objects/sha256/${'0'.repeat(64)}`;
const FIX =
  'give all coordinators of one DATABASE_URL the same S3 (S3_ENDPOINT, S3_BUCKET …), or give this one its own database. A disk ' +
  'store works only in a folder that all of them share';

/**
 * Checks that all coordinators share one object store; otherwise jobs would fail wherever their objects are missing. A coordinator with a
 * disk store writes a test object and asks the others for it, using their common URL-signing secret. A coordinator with S3 only checks that
 * the others use no disk store, so different buckets are not detected.
 *
 * @returns the addresses of the coordinators that could not be asked
 * @throws GridError BAD_CONFIGURATION if one of them uses another store
 */
export async function checkSharedObjects({ objects, onDisk, others, mark, ask = askPeer }: SharedObjectsOptions): Promise<string[]> {
  if (others.length === 0) return [];
  const check = async (path: string, method: 'GET' | 'HEAD', isShared: (status: number) => boolean): Promise<string[]> => {
    const answers = await Promise.all(others.map(async ({ address }) => ({ address, status: await ask(new URL(path, address), method) })));
    const isSilent = ({ status }: { status: number | null }): boolean => status === null || status >= 500;
    const unrelated = answers.find((answer) => !isSilent(answer) && !isShared(answer.status ?? 0));
    if (unrelated === undefined) return answers.filter(isSilent).map(({ address }) => address);
    const what = `this coordinator and the one at ${unrelated.address} do not have the same objects`;
    throw new GridError('BAD_CONFIGURATION', what, { path: 'S3_ENDPOINT', fix: FIX });
  };
  if (!onDisk) return check(UNSIGNED, 'GET', (status) => status !== 403);
  const testObject = await objects.put(Buffer.from(mark));
  try {
    const { url } = await objects.presignGet(testObject, TTL_SECONDS);
    return await check(url, 'HEAD', (status) => status === 200);
  } finally {
    await objects.delete(testObject.sha256);
  }
}

async function askPeer(url: URL, method: 'GET' | 'HEAD'): Promise<number | null> {
  try {
    const response = await pinnedFetch(url, { method, redirect: 'manual', signal: AbortSignal.timeout(WITHIN_MS) });
    await response.body?.cancel();
    return response.status;
  } catch {
    return null;
  }
}
