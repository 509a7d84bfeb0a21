import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import path from 'node:path';

import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';

import { AddressError, expectOk } from '#agent/bundle/transfer.ts';
import { realHost } from '#runtime/host.ts';
import { withRelay } from '#runtime/objects/relayed-objects.ts';
import { openS3Objects, type S3Objects } from '#runtime/objects/s3-objects.ts';
import { s3SettingsOf } from '#runtime/objects/s3-settings.ts';
import { createUrlSigner } from '#runtime/objects/signed-url.ts';
import { type GarageServer, startGarage } from '#tests/support/garage-server.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { chunksOf, objectsContract, type ObjectsUnderTest, refOf, send } from './objects.contract.ts';

let garage: GarageServer;
let buckets = 0;
beforeAll(async () => {
  garage = await startGarage();
});
afterAll(() => garage.end());

async function makeBucket(): Promise<ObjectsUnderTest> {
  const { endpoint, region, accessKeyId, secretAccessKey } = garage.settings;
  const bucket = `grid-${(buckets += 1)}`;
  const admin = new S3Client({ endpoint, region, forcePathStyle: true, credentials: { accessKeyId, secretAccessKey } });
  await admin.send(new CreateBucketCommand({ Bucket: bucket })).finally(() => admin.destroy());
  const real = realHost().clock;
  let skew = 0;
  const clock = { now: () => real.now(), wall: () => real.wall() + skew };
  const objects = await openS3Objects({
    settings: { ...garage.settings, bucket },
    clock,
    partSize: 5 * 1024 ** 2,
    copyBytes: 6 * 1024 ** 2,
  });
  return {
    objects,
    otherBytes: 400,
    moreBytes: 403,
    invalidAddress: [400, 403],
    async longAgo(sign) {
      skew = -61_000;
      return sign().finally(() => (skew = 0));
    },
    dispose: async () => objects.close(),
  };
}

async function makeRelay(): Promise<ObjectsUnderTest> {
  const bucket = await makeBucket();
  const real = realHost().clock;
  let skew = 0;
  const clock = { now: () => real.now(), wall: () => real.wall() + skew };
  const server = createServer((request, response) => void handle(request, response, async () => true)).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const baseUrl = (): string => `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const defects: unknown[] = [];
  const signer = createUrlSigner({ secret: randomBytes(32), baseUrl, clock });
  const { objects, handle } = withRelay(bucket.objects as S3Objects, signer, (error) => defects.push(error));
  return {
    objects,
    otherBytes: 422,
    moreBytes: 413,
    async longAgo(sign) {
      skew = -61_000;
      return sign().finally(() => (skew = 0));
    },
    async dispose() {
      server.close().closeAllConnections();
      await bucket.dispose();
      expect(defects).toEqual([]);
    },
  };
}

objectsContract('Garage', makeBucket);
objectsContract('Garage, relayed', makeRelay);

it('Garage accepts a large object in parts, and copies it in parts', async () => {
  const test = await makeBucket();
  onTestFinished(() => test.dispose());
  const { objects } = test;
  const large = randomBytes(13_000_000);
  expect(await objects.put(chunksOf(large, 999_999))).toEqual(refOf(large));
  expect(await objects.verify(refOf(large).sha256)).toBe(true);
  await objects.quarantine(refOf(large).sha256);
  expect([await objects.head(refOf(large).sha256), await objects.isQuarantined(refOf(large).sha256)]).toEqual([null, true]);
});

it('an agent recognises Garage’s 400 for an expired URL, but not the one for wrong bytes', async () => {
  const test = await makeBucket();
  onTestFinished(() => test.dispose());
  const body = randomBytes(100);
  const sign = (): ReturnType<S3Objects['presignPut']> => test.objects.presignPut(refOf(body), 60);
  await expect(expectOk(await send(await test.longAgo(sign), body), 'upload')).rejects.toThrow(AddressError);
  await expect(expectOk(await send(await sign(), randomBytes(100)), 'upload')).rejects.toSatisfy(
    (error) => !(error instanceof AddressError),
  );
});

it('a wrong region is named as the cause', async () => {
  const opening = openS3Objects({ settings: { ...garage.settings, region: 'us-east-1' }, clock: realHost().clock });
  await expect(opening).rejects.toMatchObject({ fix: expect.stringContaining('S3_REGION') });
});

describe('without S3 keys', () => {
  /** The SDK sees these variables and nothing of the machine: no other AWS variable, no file in the home folder, no metadata service. */
  async function openWith(variables: Record<string, string>): Promise<S3Objects> {
    const nowhere = path.join(await temporaryFolder('aws'), 'none');
    onTestFinished(() => void vi.unstubAllEnvs());
    for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined);
    const isolated = { AWS_EC2_METADATA_DISABLED: 'true', AWS_CONFIG_FILE: nowhere, AWS_SHARED_CREDENTIALS_FILE: nowhere };
    for (const [name, value] of Object.entries({ ...isolated, ...variables })) vi.stubEnv(name, value);
    const { endpoint, bucket, region } = garage.settings;
    const settings = s3SettingsOf({ S3_ENDPOINT: endpoint, S3_BUCKET: bucket, S3_REGION: region });
    if (settings === null) throw new Error('no settings');
    const objects = await openS3Objects({ settings, clock: realHost().clock });
    onTestFinished(() => objects.close());
    return objects;
  }

  /** Returns the signed URL. */
  async function expectUpload(objects: S3Objects): Promise<URL> {
    const body = randomBytes(100);
    const put = await objects.presignPut(refOf(body), 60);
    expect((await send(put, body)).status).toBe(200);
    expect(await objects.verify(refOf(body).sha256)).toBe(true);
    return new URL(put.url);
  }

  it('credentials come from the AWS variables', async () => {
    const { accessKeyId, secretAccessKey } = garage.settings;
    await expectUpload(await openWith({ AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey }));
  });

  it('credentials come from a profile', async () => {
    const { accessKeyId, secretAccessKey } = garage.settings;
    const file = path.join(await temporaryFolder('profile'), 'credentials');
    await writeFile(file, `[grid]\naws_access_key_id = ${accessKeyId}\naws_secret_access_key = ${secretAccessKey}\n`);
    await expectUpload(await openWith({ AWS_SHARED_CREDENTIALS_FILE: file, AWS_PROFILE: 'grid' }));
  });

  it('credentials come from a container’s role, and their session token goes into signed URLs', async () => {
    const { accessKeyId: AccessKeyId, secretAccessKey: SecretAccessKey } = garage.settings;
    const role = JSON.stringify({ AccessKeyId, SecretAccessKey, Token: 'session', Expiration: new Date(Date.now() + 3_600_000) });
    const double = createServer((_request, response) => response.end(role)).listen(0, '127.0.0.1');
    await once(double, 'listening');
    onTestFinished(() => double.close().closeAllConnections());
    const objects = await openWith({ AWS_CONTAINER_CREDENTIALS_FULL_URI: `http://127.0.0.1:${(double.address() as AddressInfo).port}/` });
    expect((await expectUpload(objects)).searchParams.get('X-Amz-Security-Token')).toBe('session');
  });

  it('without any credentials, the error says how to provide them', async () => {
    await expect(openWith({})).rejects.toMatchObject({
      message: expect.stringContaining('no credentials'),
      fix: expect.stringContaining('S3_ACCESS_KEY_ID'),
    });
  });
});
