import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';

import { marked } from 'marked';
import { Webhook } from 'standardwebhooks';
import { describe, expect, it, onTestFinished } from 'vitest';

import { webhookBody } from '#actors/notice/message.ts';
import { sendNotice } from '#actors/notice/send-notice.ts';
import { storeTargets } from '#actors/services/notices/targets.ts';
import { SecretVault, SIGNING_SECRET } from '#actors/services/secrets/secret-vault.ts';
import { machineNetwork, type Network } from '#runtime/net/route.ts';
import type { NoticeRow } from '#store/notices.ts';
import { DEFAULT_POLICY } from '#store/tenant-policy.ts';
import { JOB, jobId, Scene, spec } from '#tests/contract/store-scene.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { startSmtp, startWebhook } from '#tests/support/notice-receivers.ts';
import { memoryStoreWithCluster } from '#tests/support/take-partitions.ts';

const GRID = 'https://grid.test';
const LINK = `${GRID}/jobs/${JOB}`;
const NOTICE: NoticeRow = {
  id: 'n1',
  tenant: 'acme',
  type: 'job.failed',
  job: JOB,
  name: 'nightly',
  reason: 'shard 0: exit code 3',
  at: 0,
  warning: null,
  schedule: null,
  target: { to: '', on: 'end', digest: '' },
  attempts: 1,
  nextAt: 0,
  error: null,
};

/** Every connection goes to the loopback `port`, whichever addresses were checked. */
async function senderOf(allowHosts: string[], { resolved = '127.0.0.1', port = 0, smtp = '' } = {}) {
  const store = createMemoryStore();
  const keys = [new Uint8Array(32)];
  const secrets = new SecretVault(store, { list: () => keys, create: () => Promise.reject(new Error('has a key')) });
  const services = { store, secrets, smtp: smtp === '' ? undefined : { url: new URL(smtp), from: 'grid@corp.test' } };
  const connected: string[] = [];
  const network: Network = {
    resolve: async () => [resolved],
    ownAddresses: () => ['10.9.9.9'],
    connect: (addresses, _port, signal) => (connected.push(...addresses), machineNetwork.connect(['127.0.0.1'], port, signal)),
  };
  const allow = (hosts: string[]) => store.setTenantPolicy('acme', { ...DEFAULT_POLICY, allowHosts: hosts }, 0);
  await allow(allowHosts);
  const noticeTo = async (to: string): Promise<NoticeRow> => {
    const [target = NOTICE.target] = await storeTargets(services, 'acme', [{ to, on: 'end' }], 0);
    return { ...NOTICE, target };
  };
  const send = (notice: NoticeRow, signal = new AbortController().signal) =>
    sendNotice({ services, network, gridUrl: () => GRID }, notice, Date.now(), signal);
  return { store, secrets, keys, connected, allow, noticeTo, send };
}

describe('a webhook', () => {
  it('is verified by the Standard Webhooks library, also after the key of secrets was rotated', async () => {
    const { host, port, received } = await startWebhook();
    const { store, secrets, keys, noticeTo, send } = await senderOf([host], { port });
    const notice = await noticeTo(`http://ann:pw@${host}/hooks/TOKEN?sig=1`);
    const secret = `whsec_${(await secrets.generated('acme', SIGNING_SECRET, 0)).toString('base64')}`;
    expect(notice.target.to).toBe(host);
    expect(JSON.stringify([notice, await store.listSecrets(null)])).not.toMatch(
      new RegExp(`TOKEN|${secret.slice(6, 20).replaceAll('+', '.')}`),
    );
    expect(await secrets.list(null)).toEqual([]);
    keys.unshift(new Uint8Array(32).fill(1));
    await secrets.rotate();
    keys.pop();
    expect(await send({ ...notice, name: 'Zoë 张' })).toBeNull();
    const [{ path, headers, body } = { path: '', headers: {}, body: '' }] = received;
    expect([path, headers['host'], headers['authorization']]).toEqual(['/hooks/TOKEN?sig=1', host, `Basic ${btoa('ann:pw')}`]);
    expect(new Webhook(secret).verify(body, headers)).toMatchObject({
      type: 'job.failed',
      timestamp: '1970-01-01T00:00:00.000Z',
      data: { job: JOB, name: 'Zoë 张', reason: 'shard 0: exit code 3', url: LINK },
    });
    expect(() => new Webhook(secret).verify(`${body} `, headers)).toThrow('No matching signature');
  });

  it('can be named again after the key of secrets was lost', async () => {
    const { host, port } = await startWebhook();
    const { secrets, keys, noticeTo, send } = await senderOf([host], { port });
    const notice = await noticeTo(`http://${host}/a`);
    keys[0] = new Uint8Array(32).fill(1);
    await expect(send(notice)).rejects.toMatchObject({ fix: expect.stringContaining('notices secret --rotate') });
    await secrets.discardGenerated('acme', SIGNING_SECRET);
    await expect(send(notice)).rejects.toThrow('the key that encrypted this URL was lost');
    expect(await send(await noticeTo(`http://${host}/a`))).toBeNull();
  });

  it.each([
    ['http://chat.corp.test/a', [], '127.0.0.1', false],
    ['http://chat.corp.test/a', ['chat.corp.test:443'], '10.0.0.1', false],
    ['http://chat.corp.test/a', ['chat.corp.test:80'], '10.0.0.1', true],
    ['http://chat.corp.test/a', ['*.corp.test:80'], '10.0.0.1', false],
    ['http://chat.corp.test/a', ['*:*'], '93.184.216.34', true],
    ['http://chat.corp.test/a', ['chat.corp.test:80'], '127.0.0.1', false],
    ['http://chat.corp.test/a', ['chat.corp.test:80'], '10.9.9.9', false],
    ['http://chat.corp.test/a', ['chat.corp.test:80'], 'fe80::1', false],
    ['http://[fe80::1]/a', ['[fe80::1]:80'], '', false],
    ['http://127.0.0.1:81/a', ['*:*'], '', false],
    ['http://127.0.0.1:81/a', ['127.0.0.1:*'], '', false],
    ['http://0x7f.1:81/a', ['127.0.0.1:82'], '', false],
    ['http://127.0.0.1:81/a', ['127.0.0.1:81'], '', true],
    ['http://localhost:81/a', ['localhost:81'], '127.0.0.1', true],
  ])('is reached only under the address rules: %s with %j at %s', async (url, hosts, resolved, isReached) => {
    const { port, received } = await startWebhook();
    const { connected, noticeTo, send } = await senderOf(hosts, { resolved, port });
    const outcome = await noticeTo(url)
      .then(send)
      .catch((error: { code: string }) => error.code);
    expect([outcome, connected.length, received.length]).toEqual(isReached ? [null, 1, 1] : ['FORBIDDEN', 0, 0]);
  });

  it('is not sent once its host has left the tenant’s list', async () => {
    const { host, port, received } = await startWebhook();
    const { allow, noticeTo, send } = await senderOf([host], { port });
    const notice = await noticeTo(`http://${host}/TOKEN`);
    await allow([]);
    await expect(send(notice)).rejects.toThrow(`the tenant acme may not reach ${host}`);
    expect(received).toEqual([]);
  });

  it('follows no redirect, heeds 410 and Retry-After, and ends with its signal', async () => {
    const stop = new AbortController();
    const { host, port, received } = await startWebhook((response, path) => {
      if (path === '/hang') return stop.abort();
      response.writeHead(Number(path.slice(1)), path === '/307' ? { location: '/200' } : { 'retry-after': '40' }).end();
    });
    const { noticeTo, send } = await senderOf([host], { port });
    const sendTo = async (path: string) => send(await noticeTo(`http://${host}/${path}`), path === 'hang' ? stop.signal : undefined);
    expect(await sendTo('307')).toEqual({ error: 'the receiver responded with status 307; redirects are not followed', waitMs: 0 });
    expect([await sendTo('410'), await sendTo('429'), await sendTo('202')]).toMatchObject([{ waitMs: Infinity }, { waitMs: 40_000 }, null]);
    await expect(sendTo('hang')).rejects.toThrow(/abort/);
    expect(received).toHaveLength(5);
  });

  it('throws no uncaught error if its time ends during the TLS handshake', async () => {
    const stop = new AbortController();
    const closed = Promise.withResolvers<unknown>();
    const server = createServer((socket) =>
      socket
        .on('data', () => stop.abort())
        .on('error', closed.resolve)
        .on('close', closed.resolve),
    );
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const uncaught: unknown[] = [];
    const note = (error: unknown): void => void uncaught.push(error);
    process.on('uncaughtExceptionMonitor', note);
    onTestFinished(() => void process.off('uncaughtExceptionMonitor', note));
    const { port } = server.address() as AddressInfo;
    const { noticeTo, send } = await senderOf([`127.0.0.1:${port}`], { port });
    await expect(send(await noticeTo(`https://127.0.0.1:${port}/a`), stop.signal)).rejects.toThrow(/abort/);
    await closed.promise;
    expect(uncaught).toEqual([]);
  });

  it('is named by `job:ID` only within its tenant, and up to the limit of targets', async () => {
    const scene = await Scene.open(async () => ({ ...memoryStoreWithCluster(), close: async () => {} }));
    const services = { store: scene.store, secrets: (await senderOf([])).secrets };
    const notify = ['a', 'b'].map((to) => ({ to, on: 'end', digest: to, ciphertext: 'c' }) as const);
    await scene.store.createJob({ id: jobId(2), tenant: 'acme', submittedBy: 'ann', spec: spec(), notify, at: 1 }, scene.epoch(jobId(2)));
    const like = { to: `job:${jobId(2)}`, on: 'end' } as const;
    expect(await storeTargets(services, 'acme', [like], 0)).toEqual(notify);
    expect(await storeTargets(services, 'acme', [{ ...like, on: 'failure' }], 0)).toMatchObject([{ on: 'failure' }, { on: 'failure' }]);
    await expect(storeTargets(services, 'other', [like], 0)).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await expect(
      storeTargets(
        services,
        'acme',
        Array.from({ length: 9 }, () => like),
        0,
      ),
    ).rejects.toThrow('at most 16 notice targets');
  });

  it('sends nothing in plain text to an https URL', async () => {
    const { host, port, received } = await startWebhook();
    const { noticeTo, send } = await senderOf([host], { port });
    await expect(send(await noticeTo(`https://${host}/TOKEN`))).rejects.toThrow(/SSL|TLS/);
    expect(received).toEqual([]);
  });
});

describe('users’ text', () => {
  const TEXT = '`` ``` <!channel> @all <https://evil.test|here> [a](https://evil.test) *b* &lt;\n# c\u202e';
  const bodyFor = (host: string) => JSON.parse(webhookBody({ ...NOTICE, name: TEXT, reason: TEXT }, GRID, host));

  it('is only inside code for Markdown, and has no control sequence of Slack or Mattermost', () => {
    const { text, data } = bodyFor('chat.corp.test');
    const outsideCode = marked.parse(text, { async: false }).replaceAll(/<code>.*?<\/code>/gs, '');
    expect(outsideCode.replaceAll(/<\/?(p|pre)>|\n/g, '')).toBe(`The job  failed<a href="${LINK}">${LINK}</a>`);
    expect(text).not.toMatch(/[<>\u202e]/);
    expect(data).toMatchObject({ name: TEXT, reason: TEXT });
    expect(bodyFor('hooks.slack.com').text).toContain(
      '&lt;!channel&gt; @all &lt;https://evil.test|here&gt; [a](https://evil.test) *b* &amp;lt;',
    );
  });

  it('is only in text runs of the card for Teams', () => {
    const { type, attachments } = bodyFor('prod-1.westus.logic.azure.com');
    const run = { type: 'RichTextBlock', inlines: [{ type: 'TextRun', text: expect.stringContaining('[a](https://evil.test)') }] };
    expect({ type, attachments }).toMatchObject({
      type: 'message',
      attachments: [{ contentType: 'application/vnd.microsoft.card.adaptive', content: { body: [run, run], actions: [{ url: LINK }] } }],
    });
  });

  it('includes the warnings and the schedule of a job that is done', () => {
    const notice = { ...NOTICE, type: 'job.done', reason: null, warning: 'lost <!channel>.csv\n```', schedule: 'daily' } as const;
    expect(JSON.parse(webhookBody(notice, GRID, 'chat.test'))).toMatchObject({
      data: { warnings: ['lost <!channel>.csv', '```'], schedule: 'daily' },
      text: [
        'The job `nightly` of the schedule `daily` is done, with warnings',
        '```',
        'warning: lost ‹!channel›.csv',
        'warning: ˋˋˋ',
        '```',
        LINK,
      ].join('\n'),
    });
  });

  it('keeps the start and the end of a long reason', () => {
    const { text } = JSON.parse(webhookBody({ ...NOTICE, reason: `cause ${'😀'.repeat(5_000)} last words` }, GRID, 'chat'));
    expect(text).toMatch(/cause 😀{594} … 😀{1189} last words/u);
  });
});

describe('mail', () => {
  it('reaches an SMTP server, and a name adds no header', async () => {
    const { url, mails, greetings } = await startSmtp();
    const { noticeTo, send } = await senderOf([], { smtp: url });
    expect(await send({ ...(await noticeTo('mailto:ana+grid@corp.test')), name: 'a\r\nBcc: eve@corp.test' })).toBeNull();
    expect(mails).toMatchObject([{ to: ['ana+grid@corp.test'] }]);
    expect(greetings).toEqual(['corp.test']);
    const lines = mails[0]?.source.split('\r\n');
    expect(lines).toEqual(expect.arrayContaining(['From: grid@corp.test', 'Auto-Submitted: auto-generated', 'shard 0: exit code 3', LINK]));
    expect(lines?.filter((line) => /^(Bcc|Subject):/.test(line))).toEqual([expect.stringMatching(/^Subject: /)]);
  });

  it('is given up for an unknown recipient, but not for a wrong password', async () => {
    const { url } = await startSmtp();
    const [good, bad] = [await senderOf([], { smtp: url }), await senderOf([], { smtp: url.replace('p%40ss', 'x') })];
    const unknown = await good.noticeTo('mailto:nobody@corp.test');
    expect(await good.send(unknown)).toEqual({ error: expect.stringContaining('no such user'), waitMs: Infinity });
    expect(await bad.send(unknown)).toEqual({ error: expect.stringContaining('wrong password'), waitMs: 0 });
  });

  it('names a relay connector when Microsoft 365 forbids passwords', async () => {
    const { url } = await startSmtp(undefined, '5.7.139 Authentication unsuccessful, basic authentication is disabled');
    const { noticeTo, send } = await senderOf([], { smtp: url.replace('p%40ss', 'x') });
    expect(await send(await noticeTo('mailto:ana@corp.test'))).toEqual({ error: expect.stringContaining('relay connector'), waitMs: 0 });
  });

  it('is refused at once without a server', async () => {
    await expect((await senderOf([])).noticeTo('mailto:ana@corp.test')).rejects.toThrow('CORPGRID_SMTP_URL');
  });
});
