import { storedArchive } from './check-environment.ts';
import type { Services } from '#actors/services.ts';
import type { BuiltEnvironment } from '#contract/environments/built-environment.ts';
import { EnvironmentLock } from '#contract/environments/environment-lock.ts';
import { parseJson } from '#contract/json-value.ts';
import { readManifest } from '#runtime/environments/archive.ts';
import { EnvironmentError } from '#runtime/environments/manifest.ts';
import type { JobRow } from '#store/rows.ts';

export type BuildServices = Pick<
  Services<'shardsOf' | 'votesOf' | 'attemptsOf' | 'findDevice' | 'grantObjects' | 'completeEnvironment' | 'deleteEnvironment'>,
  'store' | 'objects'
>;

export type BuildResult =
  | { readonly type: 'building' }
  | { readonly type: 'ready'; readonly built: BuiltEnvironment; readonly builder: string }
  | { readonly type: 'failed'; readonly reason: string };

/**
 * Reads how the build job of the environment `id` has ended, and records that: a result is cached, and a failure deletes the environment's
 * row. Any number of coordinators may do this for the same build.
 */
export async function settleBuild(services: BuildServices, id: string, build: JobRow, at: number): Promise<BuildResult> {
  const result = await resultOf(services, build, at);
  if (result.type === 'ready') await services.store.completeEnvironment(id, build.id, result.built, result.builder);
  if (result.type === 'failed') await services.store.deleteEnvironment(id, build.id);
  return result;
}

/** A revoked device may have been compromised, so no further job gets what it built. */
export async function isRevoked(store: Pick<BuildServices['store'], 'findDevice'>, builder: string): Promise<boolean> {
  return (await store.findDevice(builder))?.state === 'revoked';
}

async function resultOf(services: BuildServices, build: JobRow, at: number): Promise<BuildResult> {
  if (build.state === 'done') return readArchive(services, build, at);
  if (build.state === 'cancelled') return { type: 'failed', reason: 'its build was cancelled; submit the job again to start a new one' };
  if (build.state !== 'failed') return { type: 'building' };
  const attempt = (await services.store.attemptsOf(build.id, 0)).findLast(({ state }) => state === 'failed');
  return { type: 'failed', reason: attempt?.reason ?? build.reason ?? 'the reason is unknown' };
}

async function readArchive(services: BuildServices, build: JobRow, at: number): Promise<BuildResult> {
  const { store, objects } = services;
  const lost = { type: 'failed', reason: 'its archive is missing from the store; submit the job again to start a new build' } as const;
  const archive = (await store.shardsOf(build.id, 0))[0]?.output ?? null;
  const vote = (await store.votesOf(build.id, 0)).find(({ refusal, output }) => refusal === null && output.sha256 === archive?.sha256);
  if (archive === null || vote === undefined) return lost;
  if (await isRevoked(store, vote.device)) {
    return { type: 'failed', reason: `its builder ${vote.device} was revoked; submit the job again to start a new build` };
  }
  await store.grantObjects(build.tenant, [archive], at);
  if ((await objects.head(archive.sha256)) === null) {
    // A small output exists only in its vote.
    if (vote.bytes === null) return lost;
    await objects.put(vote.bytes, archive);
  }
  try {
    const { id, platform, layout, lock = '' } = await readManifest(storedArchive(objects, archive));
    const minSystem = EnvironmentLock.safeParse(parseJson(lock)).data?.minSystem;
    const built = { id, archive, platform, layout, ...(minSystem && { minSystem }) };
    if (platform === build.spec.build?.platform) return { type: 'ready', built, builder: vote.device };
    return { type: 'failed', reason: `the builder delivered an environment for ${platform}, which was not requested` };
  } catch (error) {
    if (error instanceof EnvironmentError) return { type: 'failed', reason: `the builder delivered an invalid archive: ${error.message}` };
    throw error;
  }
}
