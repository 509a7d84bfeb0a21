import type { BucketMethods, BucketPlace } from '#store/buckets.ts';
import type { Tables } from './tables.ts';
import type { Connection } from './transaction.ts';

const keyOf = ({ tenant, endpoint, bucket }: BucketPlace, key: string): string => JSON.stringify([tenant, endpoint, bucket, key]);

export function bucketMethods(connection: Connection, { bucketReads, bucketWrites }: Tables): BucketMethods {
  return {
    saveBucketReads: (place, reads) =>
      connection.transaction('saveBucketReads', async (tx) => {
        await tx.statement();
        for (const read of reads) tx.put(bucketReads, keyOf(place, read.key), { ...read });
      }),
    findBucketReads: (place, keys) =>
      connection.read('findBucketReads', () => keys.flatMap((key) => bucketReads.get(keyOf(place, key)) ?? [])),
    saveBucketWrite: (write) =>
      connection.transaction('saveBucketWrite', async (tx) => {
        await tx.statement();
        tx.put(bucketWrites, keyOf(write, write.key), { ...write });
      }),
    findBucketWrite: (place, key) => connection.read('findBucketWrite', () => bucketWrites.get(keyOf(place, key)) ?? null),
    listBucketWrites: (place, prefix) =>
      connection.read('listBucketWrites', () =>
        [...bucketWrites.values()]
          .filter(
            (row) => keyOf(row, '') === keyOf(place, '') && (row.prefix === null ? row.key.startsWith(prefix) : row.prefix === prefix),
          )
          .sort((a, b) => (a.key < b.key ? -1 : 1)),
      ),
    deleteBucketWrite: (write) =>
      connection.transaction('deleteBucketWrite', async (tx) => {
        await tx.statement();
        if (bucketWrites.get(keyOf(write, write.key))?.at === write.at) tx.remove(bucketWrites, keyOf(write, write.key));
      }),
  };
}
