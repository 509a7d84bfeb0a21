import path from 'node:path';
import { unescape } from 'node:querystring';
import { pathToFileURL } from 'node:url';

import { type BuilderMachine, SettingsError, words } from './settings.ts';

/** A channel, an index or a registry. */
export interface PackageSource {
  /** An http, https or file URL without credentials. */
  readonly url: URL;
  /** The value of the Authorization header. */
  readonly authorization?: string | undefined;
  /** A conda token in the form `/t/TOKEN`. Requests insert it into the URL's path at the index `tokenAt`. */
  readonly token?: string | undefined;
  readonly tokenAt?: number | undefined;
}

export function basicAuthorization(user: string, password: string): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`;
}

/** Takes the credentials out of an address, or else finds them in `.netrc`. `what` names the setting in an error. */
export function sourceOf(address: string, what: string, machine: BuilderMachine, authorization?: string): PackageSource {
  const url = path.isAbsolute(address) ? pathToFileURL(address) : URL.parse(address);
  if (url === null || !['http:', 'https:', 'file:'].includes(url.protocol))
    throw new SettingsError(`${what} is not a URL or an absolute path`);
  if (url.protocol === 'file:') return { url };
  const { username, password } = url;
  const own = username + password === '' ? undefined : basicAuthorization(unescape(username), unescape(password));
  Object.assign(url, { username: '', password: '' });
  return { url, authorization: own ?? authorization ?? netrcAuthorization(url.hostname, machine) };
}

function netrcAuthorization(host: string, machine: BuilderMachine): string | undefined {
  const tokens = words(machine.read(machine.env['NETRC'] || path.join(machine.home, '.netrc')), /\s+/);
  const start = tokens.findIndex((token, n) => token === 'machine' && tokens[n + 1] === host);
  if (start < 0) return undefined;
  const fields = new Map<string | undefined, string | undefined>();
  for (let n = start + 2; n < tokens.length && tokens[n] !== 'machine' && tokens[n] !== 'default'; n += 2)
    fields.set(tokens[n], tokens[n + 1]);
  return basicAuthorization(fields.get('login') ?? '', fields.get('password') ?? '');
}

export function hasCredentials({ authorization, token }: PackageSource): boolean {
  return authorization !== undefined || token !== undefined;
}

/** The settings that every package manager has besides its sources. */
export interface Connection {
  readonly proxy?: string | undefined;
  /** The hosts that are reached directly, in place of NO_PROXY. */
  readonly noProxy?: string | undefined;
  /** Files with certificate authorities. */
  readonly authorities: readonly (string | undefined)[];
}
