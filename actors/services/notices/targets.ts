import { createHmac } from 'node:crypto';
import { isIP } from 'node:net';

import type { Services } from '#actors/services.ts';
import type { NoticeTarget } from '#contract/api/notices.ts';
import { canonicalPattern, scopeFor } from '#contract/jobs/host-pattern.ts';
import { isVisibleTo } from '#contract/jobs/private-job.ts';
import { GridError } from '#runtime/errors.ts';
import { decrypt, deriveKey, encrypt } from '#runtime/identity/encryption.ts';
import { isLoopback } from '#runtime/listen-url.ts';
import { isWithin, scopeOf } from '#runtime/net/address-scope.ts';
import { bare, type Endpoint } from '#runtime/net/route.ts';
import { limitedTargets, type StoredTarget } from '#store/notices.ts';
import type { ScheduleStep } from '#store/schedules/schedules.ts';

/** Checks the targets of notices, and encrypts their URLs with a key of the tenant. The vault holds that key, so a rotation rewrites no target. */

export const NO_MAIL = 'this coordinator has no SMTP server: its operator can set CORPGRID_SMTP_URL and CORPGRID_SMTP_FROM';
const URL_KEY = 'notices:urls';

/**
 * Checks a webhook's URL against `hosts`, the host patterns that the tenant may reach, with the same rules as a sandbox's proxy. A loopback
 * address is allowed only if `hosts` lists exactly its host and port.
 *
 * @throws GridError FORBIDDEN
 */
export function endpointOf(url: URL, tenant: string, hosts: readonly string[] = []): Endpoint {
  const target = canonicalPattern(`${url.hostname}:${url.port || (url.protocol === 'https:' ? 443 : 80)}`) ?? '';
  const isLoopbackUrl = isLoopback(url.href);
  // A match in `hosts` allows public addresses. A host that `namedHosts` lists without a wildcard may also be private, and one that
  // `ownerHosts` lists too may be on this machine.
  const scope = scopeFor({ hosts, namedHosts: hosts, ownerHosts: isLoopbackUrl && hosts.includes(target) ? hosts : [] }, target);
  const addressScope = isLoopbackUrl ? 'local' : isIP(bare(url.hostname)) === 0 ? 'public' : scopeOf(bare(url.hostname));
  const refusal = (isLocal: boolean): GridError =>
    new GridError('FORBIDDEN', `the tenant ${tenant} may not reach ${url.host}${isLocal ? ', which has a local address' : ''}`, {
      path: 'notify',
      fix: isLocal
        ? 'name a receiver on the coordinator’s machine as 127.0.0.1:PORT; link-local addresses are never reached'
        : `ask an admin to run \`corpgrid tenants set ${tenant} --allow-host '${[...hosts, target].join()}'\``,
    });
  if (scope === null || !isWithin(addressScope, scope)) throw refusal(addressScope === 'local' && !isLoopbackUrl);
  return { url, target, scope, refusal };
}

/**
 * Returns the targets in the form in which they are stored. The address `job:ID` stands for all targets of that job, which
 * may be a step of the `replaced` schedule.
 *
 * @param hosts the host patterns that webhooks may reach; by default those of the tenant's policy
 * @throws GridError FORBIDDEN, CONFLICT, NOT_FOUND
 */
export async function storeTargets(
  {
    store,
    secrets,
    smtp,
    replaced,
  }: Pick<Services<'tenantPolicies' | 'findJob'>, 'store' | 'secrets' | 'smtp'> & { replaced?: readonly ScheduleStep[] },
  tenant: string,
  notify: readonly NoticeTarget[] | undefined,
  at: number,
  hosts?: readonly string[],
): Promise<StoredTarget[]> {
  const stored: StoredTarget[] = [];
  for (const { to, on } of notify ?? []) {
    const url = new URL(to);
    if (url.protocol === 'mailto:') {
      if (smtp === undefined) throw new GridError('CONFLICT', NO_MAIL, { path: 'notify' });
      stored.push({ to: url.href, on, digest: url.href });
    } else if (url.protocol === 'job:') {
      const step = replaced?.find(({ id }) => id === url.pathname);
      const job = step ? { id: step.id, tenant, notify: step.targets } : await store.findJob(url.pathname.toLowerCase());
      if (job === null || !isVisibleTo(tenant, job.id, job.tenant))
        throw new GridError('NOT_FOUND', `no job ${url.pathname}`, { path: 'notify' });
      // 'end' is the default of `on`, so each copied target then keeps its own setting. 'failure' restricts all of them to failures.
      stored.push(...(job.notify ?? []).map((target) => (on === 'end' ? target : { ...target, on })));
    } else {
      endpointOf(url, tenant, hosts ?? (await store.tenantPolicies()).get(tenant)?.allowHosts);
      const key = await secrets.generated(tenant, URL_KEY, at);
      const digest = createHmac('sha256', deriveKey(key, 'digest')).update(url.href).digest('base64');
      stored.push({ to: url.host, on, digest, ciphertext: encrypt(key, url.href, url.host).toString('base64') });
    }
  }
  return limitedTargets(stored);
}

/** The URL of a webhook. @throws GridError CONFLICT */
export async function urlOf(secrets: Services['secrets'], tenant: string, { to, ciphertext = '' }: StoredTarget, at: number): Promise<URL> {
  const url = decrypt(await secrets.generated(tenant, URL_KEY, at), Buffer.from(ciphertext, 'base64'), to);
  if (url === null) throw new GridError('CONFLICT', 'the key that encrypted this URL was lost', { fix: 'name the target again' });
  return new URL(url);
}
