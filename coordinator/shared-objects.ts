import type { NodeRow } from '#runtime/cluster/cluster-store.ts';
import { GridError } from '#runtime/errors.ts';
import { pinnedFetch } from '#runtime/net/pinned.ts';
import type { Objects } from '#runtime/objects/objects.ts';

/** The status that a coordinator answers to this request; null: it cannot be reached. */
export type AskPeer = (url: URL, method: 'GET' | 'HEAD') => Promise<number | null>;

export interface SharedObjectsOptions {
  readonly objects: Pick<Objects, 'put' | 'delete' | 'presignGet'>;
  /** Objects are files of this coordinator. */
  readonly onDisk: boolean;
  readonly others: readonly Pick<NodeRow, 'address'>[];
  /** Nobody else has stored it. */
  readonly mark: string;
  readonly ask?: AskPeer;
}

const TTL_SECONDS = 60;
const WITHIN_MS = 5_000;
/** An address that nobody signed: files refuse it, and where objects lie in S3 there is nothing to be found. */
const UNSIGNED = `/objects/sha256/${'0'.repeat(64)}`;
const FIX =
  'give all coordinators of one DATABASE_URL the same S3 (S3_ENDPOINT, S3_BUCKET …), or give this one its own database. A disk ' +
  'store works only in a folder that all of them share';

/**
 * Jobs need their modules and inputs wherever they are placed: a coordinator that keeps its objects elsewhere would fail correct jobs of all.
 * So one that comes to others with files lays down a mark and looks whether they have it; their secret for signed addresses is the same. One that
 * comes with S3 looks only whether they store files: two that have different buckets are not told apart.
 *
 * @returns the addresses of those that cannot be asked
 * @throws GridError BAD_CONFIGURATION when one of them is seen to store elsewhere
 */
export async function checkSharedObjects({ objects, onDisk, others, mark, ask = askPeer }: SharedObjectsOptions): Promise<string[]> {
  if (others.length === 0) return [];
  const check = async (path: string, method: 'GET' | 'HEAD', isShared: (status: number) => boolean): Promise<string[]> => {
    const answers = await Promise.all(others.map(async ({ address }) => ({ address, status: await ask(new URL(path, address), method) })));
    const isSilent = ({ status }: { status: number | null }): boolean => status === null || status >= 500;
    const stranger = answers.find((answer) => !isSilent(answer) && !isShared(answer.status ?? 0));
    if (stranger === undefined) return answers.filter(isSilent).map(({ address }) => address);
    const what = `this coordinator and the one at ${stranger.address} do not have the same objects`;
    throw new GridError('BAD_CONFIGURATION', what, { path: 'S3_ENDPOINT', fix: FIX });
  };
  if (!onDisk) return check(UNSIGNED, 'GET', (status) => status !== 403);
  const marked = await objects.put(Buffer.from(mark));
  try {
    const { url } = await objects.presignGet(marked, TTL_SECONDS);
    return await check(url, 'HEAD', (status) => status === 200);
  } finally {
    await objects.delete(marked.sha256);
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
