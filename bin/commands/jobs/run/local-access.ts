import { withGrant } from '#agent/access/grant-request.ts';
import type { PreparedProcess } from '#agent/drivers/driver.ts';
import type { GridOptions } from '#bin/commands/settings.ts';
import { type AccessFields, hasAccess } from '#contract/jobs/job-access.ts';
import { GridError } from '#runtime/errors.ts';
import { pinOrigins } from '#runtime/net/pinned.ts';
import { connectionOf } from '#sdk/client/credentials.ts';
import { checkGridUrls } from '#sdk/client/grid-client.ts';

/**
 * Gives a shard of `corpgrid run --local` all hosts and secrets it asks for. Secrets come from the user's environment, as the grid never
 * returns them, and models are called with the user's key.
 *
 * @throws GridError BAD_CONFIGURATION
 */
export function withLocalAccess(request: PreparedProcess, spec: AccessFields, options: GridOptions): PreparedProcess {
  if (!hasAccess(spec)) return request;
  const refuse = (message: string, fix: string): GridError => new GridError('BAD_CONFIGURATION', message, { path: '--local', fix });
  if (process.platform !== 'linux') throw refuse('a network, shared folders and secrets need Linux', 'run the command on the grid instead');
  if (spec.mounts !== undefined) throw refuse('only agents have shared folders', 'run the command on the grid instead');
  const secrets = (spec.secrets ?? []).map((name): [string, string] => {
    const value = process.env[name];
    if (value === undefined)
      throw refuse(`a local run takes the secret ${name} from your environment, where it is not set`, `export ${name}`);
    return [name, value];
  });
  const { url, key = '', pin } = connectionOf(options);
  const urls = checkGridUrls(url);
  const callsModels = spec.network?.grid === true;
  if (callsModels) pinOrigins(urls, pin);
  const hosts = spec.network?.allow ?? [];
  const models = { modelKey: callsModels ? key : undefined, gridUrl: () => urls[0] ?? url };
  return withGrant(request, { hosts, namedHosts: hosts, ownerHosts: hosts, secrets, ...models });
}
