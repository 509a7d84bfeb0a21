import { describe, expect, it } from 'vitest';

import { ActorCrashed } from '#runtime/actor/errors.ts';
import {
  asRefusal,
  asStartRefusal,
  isConnectionLost,
  isRetryable,
  refuseWhileUnavailable,
  withDatabaseRetry,
} from '#runtime/database/connection-errors.ts';
import { GridError, statusOf } from '#runtime/errors.ts';
import { virtualHost } from '#runtime/simulation/virtual-host.ts';
import { staleEpoch } from '#store/postgres/hold-epochs.ts';

function failure(code: string, message = 'failed'): Error {
  return Object.assign(new Error(message), { code });
}

describe('isConnectionLost', () => {
  it.each([
    '57P01',
    '57P02',
    '57P03',
    '08000',
    '08003',
    '08006',
    '08P01',
    '25P03',
    '25006',
    'ECONNREFUSED',
    'ECONNRESET',
    'EPIPE',
    'ETIMEDOUT',
  ])('%s', (code) => {
    expect(isConnectionLost(failure(code))).toBe(true);
    expect(isRetryable(failure(code))).toBe(true);
  });

  it.each([
    'Connection terminated',
    'Connection terminated unexpectedly',
    'Connection terminated due to connection timeout',
    'Client was closed and is not queryable',
    'Client has encountered a connection error and is not queryable',
    'timeout exceeded when trying to connect',
    'Query read timeout',
  ])('"%s"', (message) => {
    expect(isConnectionLost(new Error(message))).toBe(true);
  });

  it('does not mistake a statement’s error for a lost connection because of its text', () => {
    expect(isConnectionLost(failure('23505', 'duplicate key "Connection terminated"'))).toBe(false);
  });

  it('checks causes and the members of aggregates', () => {
    expect(isConnectionLost(new Error('wrapped', { cause: new Error('twice', { cause: failure('ECONNRESET') }) }))).toBe(true);
    expect(isConnectionLost(new AggregateError([failure('ECONNREFUSED'), failure('ECONNREFUSED')]))).toBe(true);
    expect(isConnectionLost(new Error('wrapped', { cause: failure('23505') }))).toBe(false);
  });

  it('handles a cyclic cause', () => {
    const error = new Error('circle');
    error.cause = error;
    expect(isConnectionLost(error)).toBe(false);
  });

  it.each([null, undefined, 'ECONNRESET', { code: 'ECONNRESET' }])('is false for %j, which is not an error', (value) => {
    expect(isConnectionLost(value)).toBe(false);
  });
});

describe('isRetryable', () => {
  it.each(['40001', '40P01', '53100', '53200', '53300'])('%s is transient', (code) => {
    expect(isRetryable(failure(code))).toBe(true);
    expect(isConnectionLost(failure(code))).toBe(false);
  });

  it.each(['23505', '42P01', '28P01', '3D000', '22P02', '57014'])('%s is permanent', (code) => {
    expect(isRetryable(failure(code))).toBe(false);
  });

  it('never retries a refusal, whatever its cause', () => {
    expect(isRetryable(new GridError('DATABASE', 'no server', { cause: failure('ECONNREFUSED') }))).toBe(false);
  });
});

describe('withDatabaseRetry', () => {
  const backoff = { minMs: 100, maxMs: 400, jitter: 0 };

  it('retries while the server restarts, with growing delays', async () => {
    const host = virtualHost(1);
    const began: number[] = [];
    const result = withDatabaseRetry(
      async () => {
        began.push(host.clock.now());
        if (began.length < 5) throw failure('ECONNREFUSED');
        return 'done';
      },
      { host, backoff },
    );
    await host.advance(2_000);
    expect(await result).toBe('done');
    const start = began[0] ?? 0;
    expect(began.map((at) => at - start)).toEqual([0, 100, 300, 700, 1_100]);
  });

  it('gives up after the last attempt, with the last error', async () => {
    const host = virtualHost(1);
    let tries = 0;
    const result = withDatabaseRetry(
      () => {
        tries += 1;
        return Promise.reject(failure('57P03', `try ${tries}`));
      },
      { host, backoff, attempts: 3 },
    );
    const verdict = expect(result).rejects.toThrow('try 3');
    await host.advance(2_000);
    await verdict;
    expect(tries).toBe(3);
  });

  it('does not retry a permanent failure', async () => {
    const host = virtualHost(1);
    let tries = 0;
    const work = (): Promise<never> => {
      tries += 1;
      return Promise.reject(failure('23505'));
    };
    await expect(withDatabaseRetry(work, { host, backoff })).rejects.toMatchObject({ code: '23505' });
    expect(tries).toBe(1);
  });
});

describe('asRefusal', () => {
  it.each([
    failure('ECONNREFUSED'),
    failure('57P03'),
    failure('40001'),
    new Error('wrapped', { cause: failure('ECONNRESET') }),
    new ActorCrashed('/jobs/1', 'report', failure('57P01')),
  ])('reports a transient failure as retryable: %s', (error) => {
    const refusal = asRefusal(error);
    expect(refusal).toMatchObject({ code: 'DATABASE', fix: 'try again in a moment', cause: error });
    expect(statusOf(refusal)).toBe(503);
  });

  it.each([staleEpoch(7, 1, 2), new ActorCrashed('/jobs/1', 'control', staleEpoch(7, 1, 2))])(
    'reports a write with an outdated epoch as retryable: %s',
    (error) => expect(asRefusal(error)).toMatchObject({ code: 'UNREACHABLE', status: 503, cause: error }),
  );

  it.each([
    failure('42703'),
    new GridError('NOT_FOUND', 'no job', { cause: failure('ECONNREFUSED') }),
    new ActorCrashed('/jobs/1', 'report', new TypeError('x is undefined')),
    'ECONNREFUSED',
  ])('leaves every other failure unchanged: %s', (error) => {
    expect(asRefusal(error)).toBe(error);
  });

  it('is applied by refuseWhileUnavailable', async () => {
    const defect = failure('42703');
    await expect(refuseWhileUnavailable(() => Promise.reject(failure('ECONNREFUSED')))).rejects.toMatchObject({ code: 'DATABASE' });
    await expect(refuseWhileUnavailable(() => Promise.reject(defect))).rejects.toBe(defect);
    await expect(refuseWhileUnavailable(() => Promise.resolve(7))).resolves.toBe(7);
  });
});

describe('asStartRefusal', () => {
  it.each([new Error('Query read timeout'), new Error('timeout exceeded when trying to connect'), failure('57014', 'statement timeout')])(
    'gives %s a cause and a fix',
    (error) => {
      const fix = expect.stringContaining('start again') as unknown;
      expect(asStartRefusal(error)).toMatchObject({ code: 'DATABASE', message: expect.stringContaining(error.message), fix });
    },
  );

  it.each([failure('42P01'), new GridError('UNREACHABLE', 'no S3', { cause: failure('ECONNREFUSED') })])('does not change %s', (error) => {
    expect(asStartRefusal(error)).toBe(error);
  });
});

it('a host name that has disappeared is a lost connection', () => {
  expect(isConnectionLost(Object.assign(new Error('getaddrinfo ENOTFOUND db'), { code: 'ENOTFOUND' }))).toBe(true);
});
