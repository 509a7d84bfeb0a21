import { describe, expect, it } from 'vitest';

import { RolledBack, RowLocks } from '#tests/support/memory-store/row-locks.ts';
import { Connection, ConnectionLost, Engine, type Pace, type Transaction } from '#tests/support/memory-store/transaction.ts';

interface Account {
  balance: number;
}

/** Holds each statement until the test releases it by the name of its transaction. */
function stage() {
  const engine = new Engine(10);
  const gates = new Map<string, (() => void)[]>();
  const pace: Pace = (moment, { method }) => {
    if (moment === 'row') return undefined;
    return new Promise((resolve) => {
      gates.set(method, [...(gates.get(method) ?? []), resolve]);
    });
  };
  const connection = new Connection(engine, pace);
  return {
    engine,
    connection,
    run: <T>(name: string, work: (tx: Transaction) => Promise<T>) => {
      const outcome = connection.transaction(name, work).then(
        (value) => ({ value }),
        (error: unknown) => ({ error }),
      );
      return outcome;
    },
    /** Releases the next statement of this transaction, and runs everything that can then run. */
    async next(name: string): Promise<void> {
      for (let round = 0; round < 20 && gates.get(name)?.[0] === undefined; round++) await Promise.resolve();
      gates.get(name)?.shift()?.();
      for (let round = 0; round < 20; round++) await Promise.resolve();
    },
  };
}

async function expectIdle({ engine }: ReturnType<typeof stage>): Promise<void> {
  expect(engine.open.size).toBe(0);
  expect(engine.locks.size).toBe(0);
}

describe('transactions in memory', () => {
  it('are invisible before their commit, and fully visible after it', async () => {
    const play = stage();
    const account: Account = { balance: 1 };
    const seen: number[] = [];
    const writer = play.run('writer', async (tx) => {
      await tx.statement();
      tx.set(account, { balance: 2 });
      await tx.statement();
      seen.push(account.balance);
    });
    await play.next('writer');
    seen.push(account.balance);
    await play.next('writer');
    await play.next('writer');
    seen.push(account.balance);
    await play.next('writer');
    await writer;
    expect(seen).toEqual([1, 1, 2]);
    await expectIdle(play);
  });

  it('wait for a locked row, and then see its new value', async () => {
    const play = stage();
    const account: Account = { balance: 1 };
    const add = (name: string) =>
      play.run(name, async (tx) => {
        await tx.statement();
        await tx.lock('account', ['a'], 'no key update');
        const { balance } = account;
        await tx.statement();
        tx.set(account, { balance: balance + 1 });
      });
    const both = [add('first'), add('second')];
    await play.next('first');
    await play.next('second');
    for (const name of ['first', 'first', 'first', 'second', 'second', 'second']) await play.next(name);
    await Promise.all(both);
    expect(account.balance).toBe(3);
    await expectIdle(play);
  });

  it('without a lock lose an update, as PostgreSQL does under READ COMMITTED', async () => {
    const play = stage();
    const account: Account = { balance: 1 };
    const add = (name: string) =>
      play.run(name, async (tx) => {
        await tx.statement();
        const { balance } = account;
        await tx.statement();
        await tx.lock('account', ['a'], 'no key update');
        tx.set(account, { balance: balance + 1 });
      });
    const both = [add('first'), add('second')];
    await play.next('first');
    await play.next('second');
    for (const name of ['first', 'first', 'first', 'second', 'second', 'second']) await play.next(name);
    await Promise.all(both);
    expect(account.balance).toBe(2);
  });

  it('that share a row block only writers', async () => {
    const play = stage();
    const order: string[] = [];
    const hold = (name: string, mode: 'share' | 'update') =>
      play.run(name, async (tx) => {
        await tx.statement();
        await tx.lock('row', [1], mode);
        order.push(name);
        await tx.statement();
      });
    const all = [hold('a', 'share'), hold('b', 'share'), hold('taker', 'update')];
    for (const name of ['a', 'b', 'taker']) await play.next(name);
    expect(order).toEqual(['a', 'b']);
    for (const name of ['a', 'a', 'a']) await play.next(name);
    expect(order).toEqual(['a', 'b']);
    for (const name of ['b', 'b', 'b']) await play.next(name);
    expect(order).toEqual(['a', 'b', 'taker']);
    for (const name of ['taker', 'taker', 'taker']) await play.next(name);
    await Promise.all(all);
    await expectIdle(play);
  });

  it('with a key-share lock allow updates and block deletion', () => {
    const locks = new RowLocks();
    const [subject, writer, sharer, deleter] = [{}, {}, {}, {}];
    expect(locks.acquire(subject, 'shard', 1, 'key share')).toBeUndefined();
    expect(locks.tryAcquire(deleter, 'shard', 1, 'update')).toBe(false);
    expect(locks.tryAcquire(writer, 'shard', 1, 'no key update')).toBe(true);
    expect(locks.tryAcquire(sharer, 'shard', 1, 'share')).toBe(false);
    locks.release(writer);
    locks.release(subject);
    expect(locks.tryAcquire(deleter, 'shard', 1, 'update')).toBe(true);
    expect(locks.tryAcquire(subject, 'shard', 1, 'key share')).toBe(false);
    locks.release(deleter);
    expect(locks.size).toBe(0);
  });

  it('that deadlock fail with 40P01 and are retried', async () => {
    const play = stage();
    let tries = 0;
    const cross = (name: string, keys: readonly string[]) =>
      play.run(name, async (tx) => {
        if (name === 'second') tries += 1;
        for (const key of keys) {
          await tx.statement();
          await tx.lock('row', [key], 'no key update');
        }
      });
    const both = [cross('first', ['a', 'b']), cross('second', ['b', 'a'])];
    for (const name of ['first', 'second', 'first', 'second']) await play.next(name);
    expect(tries).toBe(2);
    for (let round = 0; round < 4; round++) for (const name of ['first', 'second']) await play.next(name);
    expect(await Promise.all(both)).toEqual([{ value: undefined }, { value: undefined }]);
    await expectIdle(play);
  });

  it('give up after a few tries', async () => {
    const connection = new Connection(new Engine(0), undefined);
    let tries = 0;
    const never = connection.transaction('never', () => {
      tries += 1;
      throw new RolledBack('40001');
    });
    await expect(never).rejects.toMatchObject({ code: '40001' });
    expect(tries).toBe(5);
  });

  it('are rolled back and fail when their connection is lost', async () => {
    const play = stage();
    const account: Account = { balance: 1 };
    const writer = play.run('writer', async (tx) => {
      await tx.statement();
      await tx.lock('account', ['a'], 'update');
      tx.set(account, { balance: 2 });
    });
    const waiter = play.run('waiter', async (tx) => {
      await tx.statement();
      await tx.lock('account', ['a'], 'update');
    });
    await play.next('writer');
    await play.next('waiter');
    for (const tx of play.engine.open) tx.lose(new ConnectionLost());
    await play.next('writer');
    expect(await Promise.all([writer, waiter])).toEqual([{ error: expect.any(ConnectionLost) }, { error: expect.any(ConnectionLost) }]);
    expect(account.balance).toBe(1);
    await expectIdle(play);
  });

  it('are undone by a failover, newest first', async () => {
    const engine = new Engine(10);
    const connection = new Connection(engine, undefined);
    const account: Account = { balance: 0 };
    const map = new Map([['kept', 1]]);
    const list: string[] = ['kept'];
    for (const balance of [1, 2, 3]) {
      await connection.transaction('deposit', (tx) => {
        tx.set(account, { balance });
        tx.put(map, 'kept', balance * 10);
        tx.put(map, `new ${balance}`, balance);
        tx.append(list, `${balance}`);
      });
    }
    expect(engine.lose(2)).toBe(2);
    expect(account.balance).toBe(1);
    expect([...map]).toEqual([
      ['kept', 10],
      ['new 1', 1],
    ]);
    expect(list).toEqual(['kept', '1']);
    expect(engine.lose(5)).toBe(1);
    expect(account.balance).toBe(0);
  });
});
