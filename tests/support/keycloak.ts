import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cp, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { choosePort } from '#runtime/database/embedded/free-port.ts';
import { realHost } from '#runtime/host.ts';

export const KEYCLOAK_CLIENT = { id: 'corpgrid', secret: 'a secret/with+odd-characters' };
export const PASSWORD = 'correct horse';

export interface Keycloak {
  readonly issuer: string;
  /** Disables the account, as an administrator does when its user leaves. */
  disable(user: string): Promise<void>;
  end(): Promise<void>;
}

/** The realm of docs/operate/users.md: a confidential client with PKCE and a group membership mapper. */
function realmOf(redirectUrl: string, groups: Readonly<Record<string, readonly string[]>>): object {
  const config = { 'claim.name': 'groups', 'full.path': 'false', 'id.token.claim': 'true', 'userinfo.token.claim': 'true' };
  const client = {
    clientId: KEYCLOAK_CLIENT.id,
    secret: KEYCLOAK_CLIENT.secret,
    redirectUris: [redirectUrl],
    attributes: { 'pkce.code.challenge.method': 'S256' },
    protocolMappers: [{ name: 'groups', protocol: 'openid-connect', protocolMapper: 'oidc-group-membership-mapper', config }],
  };
  const users = Object.entries(groups).map(([username, own]) => ({
    id: username,
    username,
    email: `${username}@example.com`,
    emailVerified: true,
    firstName: username,
    lastName: 'Example',
    enabled: true,
    groups: own,
    credentials: [{ type: 'password', value: PASSWORD }],
  }));
  const names = [...new Set(Object.values(groups).flat())];
  return { realm: 'staff', enabled: true, clients: [client], users, groups: names.map((name) => ({ name })) };
}

/** Runs a copy of the distribution that CORPGRID_KEYCLOAK names, on loopback. @param groups by user name */
export async function startKeycloak(redirectUrl: string, groups: Readonly<Record<string, readonly string[]>>): Promise<Keycloak> {
  const folder = await mkdtemp(path.join(tmpdir(), 'corpgrid-keycloak-'));
  await cp(process.env['CORPGRID_KEYCLOAK'] ?? '', folder, { recursive: true });
  await mkdir(path.join(folder, 'data/import'), { recursive: true });
  await writeFile(path.join(folder, 'data/import/staff-realm.json'), JSON.stringify(realmOf(redirectUrl, groups)));
  const port = await choosePort(realHost(), null);
  const url = `http://127.0.0.1:${port}`;
  const child = spawn(path.join(folder, 'bin/kc.sh'), ['start-dev', '--import-realm', '--http-host=127.0.0.1', `--http-port=${port}`], {
    env: {
      ...process.env,
      KC_BOOTSTRAP_ADMIN_USERNAME: 'admin',
      KC_BOOTSTRAP_ADMIN_PASSWORD: PASSWORD,
      // The quick compiler alone shortens the start.
      JAVA_OPTS_APPEND: '-XX:TieredStopAtLevel=1',
    },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const closed = once(child, 'close');
  let output = '';
  const started = new Promise<true>((resolve) => {
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => void ((output += chunk.toString()).includes('Listening on') && resolve(true)));
  });
  async function end(): Promise<void> {
    child.kill('SIGTERM');
    await closed;
    await rm(folder, { recursive: true, force: true });
  }
  if ((await Promise.race([started, closed])) !== true) {
    await end();
    throw new Error(`Keycloak did not start:\n${output}`);
  }

  async function disable(user: string): Promise<void> {
    const body = new URLSearchParams({ grant_type: 'password', client_id: 'admin-cli', username: 'admin', password: PASSWORD });
    const grant = await fetch(`${url}/realms/master/protocol/openid-connect/token`, { method: 'POST', body });
    const { access_token: token } = (await grant.json()) as { access_token: string };
    const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' };
    const { status } = await fetch(`${url}/admin/realms/staff/users/${user}`, { method: 'PUT', headers, body: '{"enabled":false}' });
    if (status !== 204) throw new Error(`Keycloak answered ${status}`);
  }
  return { issuer: `${url}/realms/staff`, disable, end };
}
