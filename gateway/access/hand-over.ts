import { ASK } from '#actors/ask-deadlines.ts';
import type { HandedOver } from '#contract/api/access.ts';
import { keyState } from '#contract/api/key-state.ts';
import { personName } from '#contract/api/person.ts';
import { isBucketSecret } from '#contract/data/bucket-secret.ts';
import { SUBMITTERS } from '#contract/routes/route.ts';
import { GridError } from '#runtime/errors.ts';
import { deploymentOwner } from '#store/deployments.ts';
import type { ApiKeyRow } from '#store/rows.ts';
import type { ScheduleRow } from '#store/schedules/schedules.ts';
import type { SecretRow } from '#store/secrets.ts';
import type { Store } from '#store/store.ts';
import type { HandOverOrder } from '#store/tenant-policy.ts';

import type { GatewayArgs } from '../context.ts';

type Order = Omit<HandOverOrder, 'keyId'>;

/** Gives one person's work to another. A repetition completes a call that was interrupted. @throws GridError BAD_REQUEST */
export async function handOver(args: GatewayArgs, order: Order): Promise<HandedOver> {
  const { jobs, jobOwners, deployments, host } = args;
  const { store } = args.services;
  const { tenant, from, to } = order;
  const key = await recipientKey(store, order, host.clock.wall());
  const secrets = await store.listSecrets(tenant);
  const own = secrets.filter(({ owner }) => owner === from);
  const kept = own.filter((secret) => secrets.some((other) => wouldOverride(secret, other, to)));
  const moved = own.filter((secret) => !kept.includes(secret));
  // Both have the secrets until all work has its new owner, so that no attempt starts without them.
  await store.changeSecrets(tenant, (stored) => {
    const lacking = moved.filter(({ name }) => !stored.some((row) => row.name === name && row.owner === to));
    return [...stored, ...lacking.map((secret) => ({ ...secret, owner: to }))];
  });
  const schedules = await handOverSchedules(store, order, { id: key.id, name: to, expiresAt: key.expiresAt ?? null });
  const deployed = (await store.listDeployments(tenant)).filter((row) => deploymentOwner(row) === from);
  for (const { id } of deployed) await deployments.routes(id).handOver({ owner: to, keyId: key.id }, ASK);
  const counts = await jobs.handOver({ ...order, keyId: key.id });
  jobOwners.forgetAll();
  // A model server goes on with the secrets of the admin who registered it.
  const ofServers = (await store.listModelServers()).flatMap(({ spec }) => spec.secrets ?? []);
  const given = moved.flatMap(({ name, shared }) => (shared || !ofServers.includes(name) ? name : []));
  await store.changeSecrets(tenant, (stored) => stored.filter(({ name, owner }) => owner !== from || !given.includes(name)));
  return { ...order, ...counts, schedules, deployments: deployed.length, secrets: moved.length, keptSecrets: kept.map(({ name }) => name) };
}

/** Whether the recipient's jobs would get the secret in place of another that they get now. */
function wouldOverride({ name, shared, ciphertext }: SecretRow, other: SecretRow, recipient: string): boolean {
  if (other.ciphertext === ciphertext) return false;
  if (shared) return other.name === name && other.owner === recipient;
  const isForSameBucket = isBucketSecret(name) && isBucketSecret(other.name) && [name, other.name].includes('s3:*');
  return (other.name === name || isForSameBucket) && (other.shared || other.owner === recipient);
}

/** The recipient's key that lasts longest. */
async function recipientKey(store: Store, { tenant, from, to }: Order, at: number): Promise<ApiKeyRow> {
  if (from === to) throw new GridError('BAD_REQUEST', `the work belongs to ${to} already`, { path: 'to', fix: 'name another person' });
  const endOf = ({ expiresAt }: ApiKeyRow): number => expiresAt ?? Number.MAX_SAFE_INTEGER;
  const [key] = (await store.listApiKeys())
    .filter((key) => key.tenant === tenant && key.name === to && SUBMITTERS.includes(key.role) && keyState(key, at) === 'valid')
    .sort((a, b) => endOf(b) - endOf(a));
  if (key !== undefined) return key;
  throw new GridError('BAD_REQUEST', `${to} has no valid submitter or admin key in the tenant ${tenant}`, {
    path: 'to',
    fix: `\`corpgrid keys\` lists the keys, and \`corpgrid keys create NAME --tenant ${tenant}\` creates one`,
  });
}

/** A schedule that has stopped with its key continues. */
async function handOverSchedules(store: Store, order: Order, key: ScheduleRow['key']): Promise<number> {
  const rows = (await store.listSchedules({ tenant: order.tenant })).filter((row) => personName(row.key.name) === order.from);
  let saved = 0;
  for (const row of rows) {
    const resumed = row.state === 'stopped' && { state: 'active' as const, reason: null };
    const isBySubmitter = row.key.isBySubmitter ?? (await store.findApiKey(row.key.id))?.role !== 'admin';
    if (await store.saveSchedule({ ...row, ...resumed, key: { ...key, isBySubmitter }, revision: row.revision + 1 }, {})) saved += 1;
  }
  // The others have changed since they were read.
  return saved === rows.length ? saved : saved + (await handOverSchedules(store, order, key));
}
