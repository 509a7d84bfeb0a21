import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { OWN_ADDRESS, proxyVariables } from '#agent/network/proxy.ts';
import type { AccessOrder, Credentials } from '#contract/agent/access-order.ts';
import { scopeFor } from '#contract/jobs/host-pattern.ts';
import { proxySettings } from '#runtime/net/proxy.ts';
import type { Refusal } from '#runtime/net/route.ts';

import { MODEL_VARIABLES, serveGridModels } from './grid-models.ts';

/** What one attempt may reach. */
export interface AccessGrant extends Pick<AccessOrder, 'hosts' | 'namedHosts'>, Credentials {
  /** The hosts that the machine's owner allows, which include all of `hosts`. */
  readonly ownerHosts: readonly string[];
  readonly gridUrl: () => string;
}

function explain(refusal: Refusal): string {
  const refused = `the connection to ${refusal.target} was refused`;
  if (refusal.kind === 'host') return `${refused}: ask for it with --allow-host ${refusal.target}, or in network.allow`;
  return refusal.scope === 'private'
    ? `${refused}, as it has a private address: an admin must name it without a wildcard in \`corpgrid tenants set TENANT --allow-host\``
    : `${refused}, as it has an address of this machine or a link-local address: both \`corpgrid tenants set TENANT --allow-host\` and \`corpgrid agent --allow-host\` must name it without a wildcard`;
}

/** Adds the network and the secrets. The job's own variables override those of the network. */
export function withGrant(request: PreparedProcess, grant: AccessGrant): PreparedProcess {
  const { hosts, secrets, modelKey, gridUrl } = grant;
  const hasNetwork = hosts.length > 0 || modelKey !== undefined;
  const handlers = new Map(modelKey === undefined ? [] : [[OWN_ADDRESS, serveGridModels(gridUrl, modelKey)]]);
  const variables = { ...(hasNetwork && proxyVariables(hosts)), ...(modelKey !== undefined && MODEL_VARIABLES) };
  return {
    ...request,
    env: { ...variables, ...request.env, ...Object.fromEntries(secrets) },
    secrets: secrets.map(([, value]) => value),
    network: hasNetwork
      ? { hosts, scopeFor: (target) => scopeFor(grant, target), upstream: proxySettings(), explain, handlers }
      : undefined,
  };
}
