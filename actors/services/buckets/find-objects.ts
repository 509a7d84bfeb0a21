import { MAX_SOURCE_FILES } from '#contract/jobs/job-sources.ts';
import { OBJECT_LIMIT } from '#contract/primitives.ts';
import { globMatcher } from '#runtime/files/glob.ts';
import { parentsOf, pathProblem } from '#runtime/files/relative-path.ts';

import type { Bucket, BucketObject } from './bucket.ts';
import { BucketError } from './bucket-error.ts';

/** Lists the objects that a job's URLs name. Each function throws a BucketError if there is none, or if one cannot be a file. */

/** The object with this key, or else those below it. An empty object with others below it only marks their folder. */
export async function findInput(bucket: Bucket, key: string): Promise<BucketObject[]> {
  const isPrefix = key === '' || key.endsWith('/');
  const object = isPrefix ? null : await bucket.head(key);
  const below =
    (object?.size ?? 0) > 0
      ? []
      : await filesAmong(bucket, bucket.list(isPrefix ? key : `${key}/`), () => true).catch(
          // The credentials may be allowed to read an object, but not to list.
          (error: unknown) => (object !== null && error instanceof BucketError && error.code === 'FORBIDDEN' ? [] : Promise.reject(error)),
        );
  const found = object === null || below.length > 0 ? below : await filesAmong(bucket, [object], () => true);
  if (found.length > 0) return found;
  throw new BucketError('NOT_FOUND', `there is no object at or below ${bucket.urlOf(key)}`, {
    fix: 'check the URL; an input has no wildcards',
  });
}

/** The objects that match, or those in the folders that match if the pattern ends in `/`. */
export async function findMatches(bucket: Bucket, pattern: string): Promise<BucketObject[]> {
  const matches = globMatcher([pattern]);
  const [prefix = ''] = pattern.split(/[*?[{\\]/, 1);
  const isForFolders = pattern.endsWith('/');
  const listing = bucket.list(prefix, isForFolders || /\/|\*\*/.test(pattern.slice(prefix.length)) ? undefined : '/');
  const found = await filesAmong(bucket, listing, isForFolders ? (key) => parentsOf(key).some(matches) : matches);
  if (found.length > 0) return found;
  throw new BucketError('NOT_FOUND', `no ${isForFolders ? 'folder' : 'object'} matches ${bucket.urlOf(pattern)}`, {
    fix: 'check the pattern: `in/*` gives one shard for each object in `in`, and `in/*/` one for each folder',
  });
}

export function tooManyObjects(): BucketError {
  return new BucketError('TOO_LARGE', `a job reads at most ${MAX_SOURCE_FILES} objects`, {
    fix: 'divide the work by prefix into several jobs',
  });
}

async function filesAmong(
  bucket: Bucket,
  listing: AsyncIterable<BucketObject> | Iterable<BucketObject>,
  isWanted: (key: string) => boolean,
): Promise<BucketObject[]> {
  const found: BucketObject[] = [];
  for await (const object of listing) {
    const { key, size } = object;
    // Consoles create an empty object for each folder.
    if ((key.endsWith('/') && size === 0) || !isWanted(key)) continue;
    const problem = size > OBJECT_LIMIT ? `it has more than ${OBJECT_LIMIT} bytes` : pathProblem(key);
    if (problem !== null)
      throw new BucketError('BAD_SPEC', `${JSON.stringify(bucket.urlOf(key))} cannot be a file, because ${problem}`, {
        fix: 'name other objects',
      });
    if (found.push(object) > MAX_SOURCE_FILES) throw tooManyObjects();
  }
  const folders = new Set(found.flatMap(({ key }) => parentsOf(key)));
  return found.filter(({ key, size }) => size > 0 || !folders.has(key));
}
