import { once } from 'node:events';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';

import { SMTPServer } from 'smtp-server';
import { onTestFinished } from 'vitest';

/** Servers on loopback that receive notices until the test ends. */

type Tls = { readonly cert: string; readonly key: string };

interface Received {
  readonly path: string;
  readonly headers: Record<string, string>;
  readonly body: string;
}

export async function startWebhook(respond: (response: ServerResponse, path: string) => unknown = (response) => response.end(), tls?: Tls) {
  const received: Received[] = [];
  const listener: RequestListener = (request, response) => {
    const path = request.url ?? '';
    void text(request).then((body) => {
      received.push({ path, headers: request.headers as Record<string, string>, body });
      respond(response, path);
    });
  };
  const server = (tls ? createSecureServer(tls, listener) : createServer(listener)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const { port } = server.address() as AddressInfo;
  return { port, host: `127.0.0.1:${port}`, received };
}

/** It takes the user `grid` with the password `p@ss`, and has no mailbox `nobody`. With `tls` it takes that password only after STARTTLS. */
export async function startSmtp(tls?: Tls, refusal = 'wrong password') {
  const mails: { readonly to: string[]; readonly source: string }[] = [];
  const greetings: string[] = [];
  const server = new SMTPServer({
    ...(tls ?? { disabledCommands: ['STARTTLS'], allowInsecureAuth: true }),
    disableReverseLookup: true,
    closeTimeout: 1,
    onAuth: ({ username, password }, _session, done) =>
      username === 'grid' && password === 'p@ss' ? done(null, { user: username }) : done(new Error(refusal)),
    onRcptTo: ({ address }, _session, done) =>
      done(address.startsWith('nobody@') ? Object.assign(new Error('no such user'), { responseCode: 550 }) : undefined),
    onData(stream, { envelope, hostNameAppearsAs }, done) {
      greetings.push(hostNameAppearsAs);
      void text(stream).then((source) => {
        // Undoes the soft line breaks of quoted-printable.
        mails.push({ to: envelope.rcptTo.map(({ address }) => address), source: source.replaceAll('=\r\n', '') });
        done();
      });
    },
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => new Promise<void>((resolve) => server.close(() => resolve())));
  return { url: `smtp://grid:p%40ss@127.0.0.1:${(server.server.address() as AddressInfo).port}`, mails, greetings };
}
