import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { connect } from 'node:net';

import type { Services } from '#actors/services.ts';
import { endpointOf, NO_MAIL, urlOf } from '#actors/services/notices/targets.ts';
import { SIGNING_SECRET } from '#actors/services/secrets/secret-vault.ts';
import { isLoopback } from '#runtime/listen-url.ts';
import { connectChecked } from '#runtime/net/connect-checked.ts';
import { bare, type Network } from '#runtime/net/route.ts';
import type { NoticeRow } from '#store/notices.ts';

import { webhookBody, wordsOf } from './message.ts';

export interface Sender {
  readonly services: Pick<Services<'tenantPolicies'>, 'store' | 'secrets' | 'smtp'>;
  readonly network: Network;
  /** Where users open the web UI. */
  readonly gridUrl: () => string;
}

/** The receiver's refusal. `waitMs` is the least time to the next attempt; infinity if there must be none. */
export type Refused = { readonly error: string; readonly waitMs?: number };

const NO_PASSWORDS = 'Microsoft 365 refuses this login with a password: set CORPGRID_SMTP_URL to a relay connector, without a user';

/** Makes one attempt, and resolves to null if the receiver took the notice. No error has more of a URL than its host. */
export function sendNotice(sender: Sender, notice: NoticeRow, at: number, signal: AbortSignal): Promise<Refused | null> {
  return notice.target.ciphertext === undefined ? sendMail(sender, notice, signal) : sendWebhook(sender, notice, at, signal);
}

async function sendWebhook({ services: { store, secrets }, network, gridUrl }: Sender, notice: NoticeRow, at: number, signal: AbortSignal) {
  const { id, tenant } = notice;
  const url = await urlOf(secrets, tenant, notice.target, at);
  const body = webhookBody(notice, gridUrl(), url.hostname);
  const timestamp = Math.floor(at / 1_000);
  const signature = createHmac('sha256', await secrets.generated(tenant, SIGNING_SECRET, at)).update(`${id}.${timestamp}.${body}`);
  const signed = { 'webhook-id': id, 'webhook-timestamp': timestamp, 'webhook-signature': `v1,${signature.digest('base64')}` };
  const headers = { ...signed, host: url.host, 'content-type': 'application/json', 'user-agent': 'corpgrid' };
  // The tenant's hosts may have changed since the target was stored.
  const socket = await connectChecked(endpointOf(url, tenant, (await store.tenantPolicies()).get(tenant)?.allowHosts), network, signal);
  // The socket has TLS already if the URL asks for it.
  const sent = request(url, { protocol: 'http:', method: 'POST', headers, createConnection: () => socket });
  const responding = once(sent.on('error', () => undefined).end(body), 'response', { signal }) as Promise<[IncomingMessage]>;
  const [{ statusCode = 0, headers: response }] = await responding.finally(() => sent.destroy());
  if (statusCode >= 200 && statusCode < 300) return null;
  const error = `the receiver responded with status ${statusCode}${response.location === undefined ? '' : '; redirects are not followed'}`;
  return { error, waitMs: statusCode === 410 ? Infinity : Math.min(Number(response['retry-after']) || 0, 3_600) * 1_000 };
}

async function sendMail({ services: { smtp }, gridUrl }: Sender, notice: NoticeRow, signal: AbortSignal): Promise<Refused | null> {
  if (smtp === undefined) return { error: NO_MAIL };
  const { createTransport } = await import('nodemailer');
  const { url, from } = smtp;
  const host = bare(url.hostname);
  const secure = url.protocol === 'smtps:';
  const auth = url.username === '' ? undefined : { user: decodeURIComponent(url.username), pass: decodeURIComponent(url.password) };
  // Nodemailer takes no signal, but its connection does.
  const connection = connect({ host, port: Number(url.port || (secure ? 465 : 25)), signal }).on('error', () => undefined);
  await once(connection, 'connect');
  const { title, detail, link } = wordsOf(notice, gridUrl());
  // Relays refuse the default greeting of a host without a domain.
  const name = /@([\w.-]+)>?\s*$/.exec(from)?.[1];
  const sending = createTransport({
    name,
    host,
    secure,
    auth,
    connection,
    requireTLS: auth !== undefined && !isLoopback(url.href),
  }).sendMail({
    from,
    to: notice.target.to.slice('mailto:'.length),
    subject: `CorpGrid: ${title}`,
    text: [`${title} (tenant ${notice.tenant}).`, detail, link].filter(Boolean).join('\n\n'),
    messageId: `<${notice.id}@corpgrid>`,
    headers: { 'Auto-Submitted': 'auto-generated' },
  });
  const error = await sending.then(() => null).catch((thrown: Error & { command?: string; responseCode?: number }) => thrown);
  if (error?.command?.startsWith('AUTH') === true && /\b5\.7\.(30|139)\b/.test(error.message))
    return { error: `${NO_PASSWORDS} (${error.message})`, waitMs: 0 };
  // A refused recipient is final. The operator can repair anything else, such as a password.
  return error && { error: error.message, waitMs: error.command === 'RCPT TO' && (error.responseCode ?? 0) >= 550 ? Infinity : 0 };
}
