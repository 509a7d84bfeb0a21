import { defineEntity, p } from '@mikro-orm/core';

const keyOfObject = () => ({
  tenant: p.text().primary(),
  endpoint: p.text().primary(),
  bucket: p.text().primary(),
  key: p.text().primary(),
});

/** An object of a tenant's bucket, and where its copy is in the object store. An unchanged object is not read again. */
export const BucketReadEntity = defineEntity({
  name: 'BucketRead',
  tableName: 'bucket_reads',
  properties: {
    ...keyOfObject(),
    etag: p.text(),
    version: p.text().nullable(),
    size: p.bigint('number'),
    sha256: p.text(),
    object: p.text(),
    objectOffset: p.bigint('number'),
  },
  indexes: [{ name: 'bucket_reads_of_object', properties: ['object'] }],
});

/** A result that was written to a tenant's bucket. Only such an object may be replaced or deleted. */
export const BucketWriteEntity = defineEntity({
  name: 'BucketWrite',
  tableName: 'bucket_writes',
  properties: {
    ...keyOfObject(),
    sha256: p.text(),
    writeId: p.text().nullable(),
    etag: p.text().nullable(),
    prefix: p.text().nullable().index('bucket_writes_of_prefix'),
    job: p.uuid().nullable(),
    at: p.bigint('number').nullable(),
  },
});
