import { readFile } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';

import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';

import { withBucket } from '#actors/services/buckets/bucket-access.ts';
import type { Bucket } from '#actors/services/buckets/bucket.ts';
import { findInput, findMatches } from '#actors/services/buckets/find-objects.ts';
import { PrefixWriter } from '#actors/services/buckets/prefix-writer.ts';
import { MIB } from '#contract/primitives.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { machineNetwork, type Network } from '#runtime/net/route.ts';
import type { Store } from '#store/store.ts';
import { writeCompanyCertificate } from '#tests/support/company-certificate.ts';
import { type GarageServer, startGarage } from '#tests/support/garage-server.ts';
import { createMemoryStore } from '#tests/support/memory-store/memory-store.ts';
import { type Exchange, type S3Front, startS3Front } from '#tests/support/s3-front.ts';
import { scriptedHttp } from '#tests/support/scripted-http.ts';
import { seededBytes } from '#tests/support/seeded-bytes.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';
import { testVault } from '#tests/support/test-vault.ts';

/** The coordinator's client for the buckets of tenants, against a real Garage. */

let garage: GarageServer;
let front: S3Front;
let store: Store;

beforeAll(async () => {
  garage = await startGarage();
  front = await startS3Front(garage);
});
afterAll(async () => {
  front.close();
  await garage.end();
});
beforeEach(() => {
  store = createMemoryStore();
  Object.assign(front, { lines: [], intercept: () => false });
});

interface Setup {
  readonly tenant?: string;
  readonly secrets?: Record<string, string>;
  readonly allowHosts?: string[];
  readonly bucketHosts?: string[];
  readonly network?: Network;
}

async function using<T>(use: (bucket: Bucket) => Promise<T>, setup: Setup = {}): Promise<T> {
  const { tenant = 'physics', allowHosts = [front.target], bucketHosts = [front.target], network } = setup;
  const secrets = testVault(store);
  for (const [name, value] of Object.entries(setup.secrets ?? { 's3:grid': front.secret() }))
    await secrets.set({ tenant, name, owner: 'ann', updatedAt: 1, updatedBy: 'ann' }, value, () => ({ shared: false }));
  await store.setTenantPolicy(tenant, { weight: 1, maxRunning: null, maxGpus: null, allowHosts }, 1);
  const options = {
    user: { tenant, name: 'ann' },
    url: 's3://grid',
    signal: new AbortController().signal,
    tries: 2,
    ...(network && { network }),
  };
  return withBucket({ store, secrets, bucketHosts }, options, use);
}

const probe = (setup?: Setup): Promise<void> => using((bucket) => bucket.probe(''), setup);

/** Disturbs the first request that matches. */
function onFirst(pattern: RegExp, disturb: (exchange: Exchange) => unknown): void {
  front.intercept = (exchange) => {
    if (!pattern.test(exchange.line)) return false;
    front.intercept = () => false;
    void disturb(exchange);
    return true;
  };
}

describe('credentials', () => {
  it('are the tenant’s own, whatever the coordinator’s environment has', async () => {
    const other = await scriptedHttp({});
    const { accessKeyId, secretAccessKey } = garage.settings;
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true').stubEnv('AWS_ENDPOINT_URL_S3', other.url).stubEnv('AWS_USE_FIPS_ENDPOINT', 'true');
    vi.stubEnv('AWS_ACCESS_KEY_ID', accessKeyId).stubEnv('AWS_SECRET_ACCESS_KEY', secretAccessKey).stubEnv('AWS_REGION', 'other');
    await probe({ tenant: 'art' });
    await expect(probe({ secrets: {} })).rejects.toThrow('ann has no credentials for s3://grid');
    const wrong = front.secret().replace(secretAccessKey, 'wrong');
    await probe({ secrets: { 's3:*': front.secret() } });
    await expect(probe({ secrets: { 's3:*': front.secret(), 's3:grid': wrong } })).rejects.toMatchObject({ code: 'FORBIDDEN' });
    expect(other.calls).toEqual([]);
  });
});

describe('the endpoint', () => {
  /** Resolves every name to `addresses`, and connects only to the test's own server. */
  function resolvingTo(...addresses: string[]) {
    const seen = { resolved: 0, connected: [] as (readonly string[])[] };
    const network: Network = {
      resolve: async () => ((seen.resolved += 1), addresses),
      connect: (to, _port, signal) => (
        seen.connected.push(to),
        machineNetwork.connect(['127.0.0.1'], Number(front.target.split(':')[1]), signal)
      ),
      ownAddresses: () => ['10.0.0.9'],
    };
    return { seen, network, secrets: { 's3:grid': front.secret('http://s3.corp.test') } };
  }
  const [EXACT, WILD] = ['s3.corp.test:80', '*.corp.test:80'];

  it('is not even resolved unless the tenant may reach it', async () => {
    const { seen, ...setup } = resolvingTo('10.0.0.5');
    await expect(probe({ ...setup, allowHosts: ['s3.corp.test:443'], bucketHosts: [EXACT] })).rejects.toThrow(`may not reach ${EXACT}`);
    expect(seen).toEqual({ resolved: 0, connected: [] });
  });

  it.each([
    [['10.0.0.5'], WILD, EXACT, 'a private address'],
    [['10.0.0.5'], EXACT, WILD, null],
    [['10.0.0.9'], EXACT, WILD, 'an address of the coordinator'],
    [['10.0.0.5', '127.0.0.1'], EXACT, WILD, 'an address of the coordinator'],
    [['169.254.7.7'], EXACT, '*:*', 'a link-local one'],
    [['127.0.0.1'], WILD, EXACT, 'an address of the coordinator'],
    [['127.0.0.1'], EXACT, EXACT, null],
  ])('is reached only at addresses that the rules allow: %j, %s, %s', async (addresses, ofTenant, ofOperator, refusal) => {
    const { seen, ...setup } = resolvingTo(...addresses);
    const probing = probe({ ...setup, allowHosts: [ofTenant], bucketHosts: [ofOperator] });
    await (refusal === null ? probing : expect(probing).rejects.toThrow(refusal));
    expect(seen).toEqual({ resolved: 1, connected: refusal === null ? [addresses] : [] });
  });

  it.each([301, 302, 307, 308])('cannot redirect a request with status %i', async (status) => {
    const other = await scriptedHttp({});
    front.intercept = ({ incoming, response }) => {
      incoming.resume().once('end', () => response.writeHead(status, { location: other.url, 'x-amz-bucket-region': 'other' }).end());
      return true;
    };
    const object = { key: 'a', size: 1, etag: '"a"' };
    const requests: ((bucket: Bucket) => Promise<unknown>)[] = [
      (bucket) => bucket.probe(''),
      (bucket) => bucket.head('a'),
      (bucket) => buffer(bucket.read(object, () => {})),
      (bucket) => bucket.write({ ...object, writeId: 'w', replaces: null }, [Buffer.from('a')]),
    ];
    for (const send of requests)
      await expect(using(send)).rejects.toMatchObject({ fix: expect.stringContaining('redirects are not followed') });
    expect(other.calls).toEqual([]);
  });

  it('needs a trusted certificate for its name', async () => {
    const { caFile, certFile, keyFile } = await writeCompanyCertificate(await temporaryFolder('tls'));
    const secure = await startS3Front(garage, { cert: await readFile(certFile), key: await readFile(keyFile) });
    const before = getCACertificates('default');
    onTestFinished(() => (secure.close(), setDefaultCACertificates(before)));
    const network = { ...machineNetwork, resolve: async () => ['127.0.0.1'] };
    const at = (target: string): Setup => ({
      secrets: { 's3:grid': front.secret(`https://${target}`) },
      allowHosts: [target],
      bucketHosts: [target],
      network,
    });
    await expect(probe(at(secure.target))).rejects.toMatchObject({ code: 'BAD_CONFIGURATION' });
    setDefaultCACertificates([await readFile(caFile, 'utf8')]);
    await probe(at(secure.target));
    await expect(probe(at(secure.target.replace('127.0.0.1', 'other.test')))).rejects.toThrow('ERR_TLS_CERT_ALTNAME_INVALID');
  });
});

describe('reading', () => {
  const keysOf = (find: typeof findInput, key: string): Promise<string[]> =>
    using(async (bucket) => (await find(bucket, key)).map((object) => object.key));

  it('finds objects as a shell finds files', async () => {
    const names = ['in/', 'in/.hidden.txt', 'in/a.txt', 'in/b.csv', 'in/sub/c.txt', 'input.txt', 'odd//x'];
    await front.put(Object.fromEntries(names.map((name) => [name, ''])));
    expect(await keysOf(findInput, 'in')).toEqual(names.slice(1, 5));
    expect(await keysOf(findInput, 'in/a.txt')).toEqual(['in/a.txt']);
    expect(await keysOf(findMatches, 'in/*.txt')).toEqual(['in/a.txt']);
    expect(await keysOf(findMatches, 'in/**/*.{txt,csv}')).toEqual(names.slice(2, 5));
    expect(await keysOf(findMatches, 'in/*/')).toEqual(['in/sub/c.txt']);
    await expect(keysOf(findInput, 'inp')).rejects.toThrow('there is no object at or below s3://grid/inp');
    await expect(keysOf(findMatches, 'in')).rejects.toThrow('no object matches s3://grid/in');
    await expect(keysOf(findInput, 'odd/')).rejects.toThrow('"s3://grid/odd//x" cannot be a file');
  });

  it('does not take the empty marker of a folder for its contents', async () => {
    await front.put({ t: '', 't/sub': '', 't/sub/a': 'a', 't/empty': '' });
    expect(await keysOf(findInput, 't')).toEqual(['t/empty', 't/sub/a']);
  });

  it('keeps names with special characters', async () => {
    const names = ['names/ a b ', 'names/100%25+&<x>', 'names/?#=', 'names/größe'];
    await front.put(Object.fromEntries(names.map((name) => [name, name])));
    const read = await using(async (bucket) =>
      Promise.all((await findInput(bucket, 'names/')).map(async (object) => String(await buffer(bucket.read(object, () => {}))))),
    );
    expect(read).toEqual(names);
  });

  it('continues a broken response, and never mixes two versions of an object', async () => {
    const bytes = seededBytes(300_000, 1);
    const readAfter = (meanwhile: () => Promise<void>): Promise<Buffer> =>
      using(async (bucket) => {
        await front.put({ big: bytes });
        const [object] = await findInput(bucket, 'big');
        onFirst(/^GET/, async ({ response, forward }) => {
          const answer = await forward();
          const start = (await buffer(answer)).subarray(0, 100_000);
          await meanwhile();
          response.writeHead(200, answer.headers).write(start, () => response.destroy());
        });
        return buffer(bucket.read(object ?? expect.fail(), () => {}));
      });
    expect(sha256Hex(await readAfter(async () => {}))).toBe(sha256Hex(bytes));
    await expect(readAfter(() => front.put({ big: seededBytes(300_000, 2) }))).rejects.toMatchObject({ code: 'CONFLICT' });
  });
});

describe('writing', () => {
  const author = { job: 'job', now: () => 1 };
  function write(prefix: string, text: string | Uint8Array, setup?: Setup, contents?: AsyncIterable<Uint8Array>): Promise<void> {
    const bytes = Buffer.from(text);
    return using(async (bucket) => {
      const writer = new PrefixWriter(store, bucket, prefix, author);
      await writer.add({ path: 'a', size: bytes.length, sha256: sha256Hex(bytes) }, contents ?? Readable.from([bytes]));
      await writer.flush();
    }, setup);
  }
  const FOREIGN = /exists, and CorpGrid did not write it/;

  it('replaces its own object, and skips an equal one', async () => {
    for (const text of ['', 'second', 'second']) await write('own/', text);
    expect(await front.texts('own/')).toEqual({ a: 'second' });
    expect(front.lines.filter((line) => line.startsWith('PUT'))).toHaveLength(2);
  });

  it('never replaces what somebody else has written, edited or copied, or the result of another tenant', async () => {
    await write('mine/', 'result');
    const { metadata } = await front.get('mine/a');
    await expect(write('mine/', 'new', { tenant: 'art' })).rejects.toThrow(FOREIGN);
    await front.put({ 'theirs/a': 'result' });
    await front.put({ 'copied/a': 'result', 'mine/a': 'edited' }, metadata);
    for (const prefix of ['theirs/', 'copied/', 'mine/']) await expect(write(prefix, 'new')).rejects.toThrow(FOREIGN);
    expect(await Promise.all(['theirs/', 'copied/', 'mine/'].map((prefix) => front.texts(prefix)))).toEqual([
      { a: 'result' },
      { a: 'result' },
      { a: 'edited' },
    ]);
  });

  it('makes each write conditional, and recognizes one whose response was lost', async () => {
    const conditions: unknown[] = [];
    let isStored = false;
    front.intercept = ({ line, incoming, response, forward }) => {
      if (!line.startsWith('PUT')) return false;
      conditions.push(incoming.headers['if-none-match'] ?? incoming.headers['if-match']);
      // Garage ignores the conditions, so the answer of a server that checks them is given here.
      if (isStored) response.writeHead(412).end();
      else void forward().then(() => ((isStored = true), response.destroy()));
      return true;
    };
    await write('lost/', 'first');
    await expect(write('lost/', 'second')).rejects.toMatchObject({ code: 'CONFLICT' });
    expect(conditions).toEqual(['*', '*', expect.stringMatching(/^"\w+"$/)]);
    // The refused write has not made the first one foreign.
    front.intercept = () => false;
    await write('lost/', 'second');
    expect(await front.texts('lost/')).toEqual({ a: 'second' });
  });

  it('knows its object after a crash between the write and its record', async () => {
    const save = store.saveBucketWrite.bind(store);
    const crash = vi
      .spyOn(store, 'saveBucketWrite')
      .mockImplementation((row) => (row.writeId === null ? Promise.reject(new Error('crash')) : save(row)));
    await expect(write('crash/', 'first')).rejects.toThrow('crash');
    crash.mockRestore();
    await write('crash/', 'second');
    expect(await front.texts('crash/')).toEqual({ a: 'second' });
  });

  const prune = (prefix: string, setup?: Setup): Promise<unknown> =>
    using(async (bucket) => {
      const writer = new PrefixWriter(store, bucket, prefix, author);
      return writer.unchanged(await writer.writes(), { remove: true });
    }, setup);

  it.each([false, true])('deletes only its unchanged objects; the write was interrupted: %s', async (isInterrupted) => {
    const save = store.saveBucketWrite.bind(store);
    if (isInterrupted) store.saveBucketWrite = async (row) => (row.writeId === null ? undefined : save(row));
    const top = `prune-${isInterrupted}`;
    const prefixes = ['own', 'edited', 'same'].map((name) => `${top}/${name}/`);
    for (const prefix of [...prefixes, `${top}/own/below/`]) await write(prefix, 'result');
    await front.put({ [`${top}/edited/a`]: 'edited' }, (await front.get(`${top}/edited/a`)).metadata);
    await front.put({ [`${top}/same/a`]: 'result', [`${top}/own/theirs`]: 'x' });
    expect(await prune(`${top}/own/`, { tenant: 'art' })).toEqual([]);
    for (const prefix of prefixes) await prune(prefix);
    expect(await front.texts(`${top}/`)).toEqual({ 'edited/a': 'edited', 'same/a': 'result', 'own/theirs': 'x', 'own/below/a': 'result' });
    await expect(write(`${top}/edited/`, 'result')).rejects.toThrow(FOREIGN);
  });

  it('sends the checksum that Object Lock demands with each object and part', async () => {
    front.intercept = ({ line, incoming, response }) =>
      line.startsWith('PUT') && incoming.headers['content-md5'] === undefined && (response.writeHead(400).end(), true);
    for (const size of [1, 8 * MIB + 1]) {
      await write('locked/', Buffer.alloc(size));
      expect((await front.get('locked/a')).bytes.length).toBe(size);
    }
  });

  it('keeps an object that appears during a long upload, although the server ignores conditions', async () => {
    const bytes = Buffer.alloc(8 * MIB + 1);
    onFirst(/^PUT.*partNumber=2/, async ({ response, forward }) => {
      const answer = await forward();
      await front.put({ 'during/a': 'theirs' });
      answer.pipe(response.writeHead(200, answer.headers));
    });
    await expect(write('during/', bytes)).rejects.toThrow('changed while it was written');
    expect(await front.texts('during/')).toEqual({ a: 'theirs' });
  });

  it('does not repeat a deletion after somebody has taken the key', async () => {
    await write('raced/', 'result');
    let condition: unknown;
    onFirst(/^DELETE/, async ({ incoming, response }) => {
      condition = incoming.headers['if-match'];
      await front.put({ 'raced/a': 'theirs' });
      response.destroy();
    });
    await prune('raced/');
    expect([condition, await front.texts('raced/')]).toEqual([expect.stringMatching(/^"\w+"$/), { a: 'theirs' }]);
  });

  it('assigns a write without a recorded prefix to the nearest shards.json', async () => {
    const save = store.saveBucketWrite.bind(store);
    store.saveBucketWrite = async (row) => {
      const old = { ...row, prefix: null, job: null, at: null };
      await save(old);
      if (row.prefix !== 'old/plots/') await save({ ...old, key: `${row.prefix}shards.json` });
    };
    for (const prefix of ['old/', 'old/plots/', 'old/run/']) await write(prefix, 'x');
    await prune('old/');
    expect(await front.texts('old/')).toEqual({ 'run/a': 'x' });
  });

  it('writes a large file in parts, and leaves nothing of one that fails its check', async () => {
    const bytes = seededBytes(9 * MIB, 3);
    async function* damaged(): AsyncGenerator<Uint8Array> {
      yield bytes;
      throw new Error('wrong hash');
    }
    await expect(write('large/', bytes, {}, damaged())).rejects.toThrow('wrong hash');
    expect(front.lines.at(-1)).toMatch(/^DELETE .*uploadId/);
    expect(await front.texts('large/')).toEqual({});
    onFirst(/partNumber=2/, ({ response }) => response.writeHead(503).end());
    await write('large/', bytes);
    expect(sha256Hex((await front.get('large/a')).bytes)).toBe(sha256Hex(bytes));
    await write('large/', 'small');
  });
});
