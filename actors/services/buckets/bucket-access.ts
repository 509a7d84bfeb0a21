import type { Services } from '#actors/services.ts';
import { type Person, personName } from '#contract/api/person.ts';
import { parseBucketSecret } from '#contract/data/bucket-secret.ts';
import { splitBucketUrl } from '#contract/data/buckets.ts';
import { scopeFor } from '#contract/jobs/host-pattern.ts';
import { awaitedUrls } from '#contract/jobs/job-sources.ts';
import type { JobSpec } from '#contract/jobs/job-spec.ts';
import { GridError } from '#runtime/errors.ts';

import type { Bucket, BucketOptions } from './bucket.ts';
import { BucketError } from './bucket-error.ts';
import type { BucketAccess } from './s3-connection.ts';

/** Finds a person's credentials for a bucket, and checks the endpoint against the tenant's hosts. */

type BucketServices = Pick<Services<'tenantPolicies'>, 'store' | 'secrets' | 'bucketHosts'>;

/** A submission does not wait longer for a bucket. */
const PROBE_MS = 3_000;

/** @throws BucketError */
async function accessTo({ store, secrets, bucketHosts = [] }: BucketServices, user: Person, name: string): Promise<BucketAccess> {
  const { tenant } = user;
  const fix = `store its endpoint and keys with \`corpgrid secrets set s3:${name}\``;
  const usable = (await secrets.usableBy(user)).filter((row) => row.name === `s3:${name}` || row.name === 's3:*');
  // A shared secret for the bucket does not override the person's own `s3:*`, or a colleague could redirect the results.
  const secret = usable.find((row) => row.name !== 's3:*' && row.shared === usable[0]?.shared)?.name ?? usable[0]?.name;
  if (secret === undefined) throw new BucketError('NOT_FOUND', `${personName(user.name)} has no credentials for s3://${name}`, { fix });
  const [[, value] = ['', '']] = await secrets.read(user, [secret]).catch((error: unknown) => {
    throw error instanceof GridError && error.status < 500 ? new BucketError(error.code, error.message, { fix: error.fix ?? fix }) : error;
  });
  const credentials = parseBucketSecret(value);
  if (typeof credentials === 'string') throw new BucketError('BAD_CONFIGURATION', `the secret ${secret}: ${credentials}`, { fix });
  const { target } = credentials;
  const hosts = (await store.tenantPolicies()).get(tenant)?.allowHosts ?? [];
  const scope = scopeFor({ hosts, namedHosts: hosts, ownerHosts: bucketHosts }, target);
  if (scope !== null) return { ...credentials, tenant, name, scope };
  throw new BucketError('FORBIDDEN', `the tenant ${tenant} may not reach ${target}, the endpoint of s3://${name}`, {
    fix: `ask an admin to run \`corpgrid tenants set ${tenant} --allow-host '${[...hosts, target].join()}'\``,
  });
}

/** Calls `use` with the bucket of this URL, and closes its connections afterwards. @throws BucketError */
export async function withBucket<T>(
  services: BucketServices,
  { user, url, ...options }: BucketOptions & { readonly user: Person; readonly url: string },
  use: (bucket: Bucket) => Promise<T>,
): Promise<T> {
  const access = await accessTo(services, user, splitBucketUrl(url).bucket);
  const bucket = new (await import('./bucket.ts')).Bucket(access, options);
  return use(bucket).finally(() => bucket.close());
}

/** Refuses a job whose buckets are closed to its owner. It also probes the output prefix, which the job would first use at its end. */
export async function checkBuckets(services: BucketServices, user: Person, spec: JobSpec): Promise<void> {
  for (const name of new Set(awaitedUrls(spec).map((url) => splitBucketUrl(url).bucket))) await accessTo(services, user, name);
  const url = spec.buckets?.out;
  if (url === undefined) return;
  const signal = AbortSignal.timeout(PROBE_MS);
  await withBucket(services, { user, url, signal, tries: 1 }, (bucket) => bucket.probe(splitBucketUrl(url).key)).catch((error: unknown) => {
    const isOutage = error === signal.reason || (error instanceof BucketError && error.code === 'UNREACHABLE');
    if (!isOutage) throw error;
  });
}
