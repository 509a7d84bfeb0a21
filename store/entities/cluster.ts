import { defineEntity, p } from '@mikro-orm/core';

/** The ownership of 1/256 of all jobs. Every fenced write locks this row and compares only its epoch. */
export const Partition = defineEntity({
  name: 'Partition',
  tableName: 'partitions',
  properties: {
    id: p.smallint().primary().autoincrement(false),
    epoch: p.bigint('number').defaultRaw('0'),
    coordinator: p.text().nullable(),
    /** The incarnation of the coordinator that took the partition. */
    incarnation: p.bigint('number').nullable(),
  },
  checks: [{ name: 'partitions_id_check', expression: 'id >= 0 and id <= 255' }],
});

/** One lease per coordinator process. runtime/cluster reads and writes it. */
export const ClusterNode = defineEntity({
  name: 'ClusterNode',
  tableName: 'cluster_nodes',
  properties: {
    id: p.text().primary(),
    incarnation: p.bigint('number'),
    address: p.text(),
    host: p.text(),
    publicKey: p.text(),
    weight: p.double(),
    status: p.text(),
    leaseUntil: p.datetime(),
    /** Which other coordinators it reaches, and whether it serves. Null in rows that data formats 1 to 3 have left. */
    reach: p.json().nullable(),
  },
  checks: [{ name: 'cluster_nodes_status_check', expression: "status in ('up', 'draining', 'gone')" }],
});

/** Seeds that all coordinators of this grid share. */
export const ClusterSecret = defineEntity({
  name: 'ClusterSecret',
  tableName: 'cluster_secrets',
  properties: { name: p.text().primary(), seed: p.blob() },
});

/** The arguments of the latest `corpgrid up`, which `db restore` repeats. Its one row has the name `up`. */
export const LastStart = defineEntity({
  name: 'LastStart',
  tableName: 'last_start',
  properties: { name: p.text().primary(), args: p.json() },
});
