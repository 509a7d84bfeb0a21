<script lang="ts">
  import { COUNTING_NOTE, deleteCommand, STORAGE_KINDS } from '#contract/data/storage.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { jobHref } from '../../app/links.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { bytes, shortHash } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Section from '../../parts/Section.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import DeleteOldJobs from './DeleteOldJobs.svelte';

  /** What each tenant stores, and the largest things that it can delete. */
  const { http } = useSession();
  const may = useMay();
  const polled = usePolled(http.tenantStorage, () => [], 60_000);
  const largest = $derived((polled.value ?? []).flatMap(({ tenant, largest: things }) => things.map((thing) => ({ tenant, ...thing }))));
  const counting = $derived((polled.value ?? []).flatMap(({ tenant, isCounting }) => (isCounting ? tenant : [])));
  const titleOf = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1);
  let confirm: Confirm;
</script>

<p class="quiet">A tenant at its quota can read and delete, but not upload or start work. An admin sets quotas under Tenants.</p>
<ReadState {polled} what="storage" verb="is" />
{#if polled.value}
  {#if counting.length > 0}<p role="status">The stored size of {counting.join(', ')} is out of date: {COUNTING_NOTE}.</p>{/if}
  <DataTable rows={polled.value} key={({ tenant }) => tenant}>
    {#snippet columns({ tenant, usedBytes, quotaBytes, kinds })}
      <Column name="Tenant" kind="header">{tenant}{#if usedBytes >= (quotaBytes ?? Infinity)}&nbsp;(full){/if}</Column>
      <Column name="Stored" kind="number">{bytes(usedBytes)}</Column>
      <Column name="Quota" kind="number">{quotaBytes === null ? 'no limit' : bytes(quotaBytes)}</Column>
      {#each STORAGE_KINDS as kind (kind)}<Column name={titleOf(kind)} kind="number">{bytes(kinds[kind] || null)}</Column>{/each}
      <Column name="Actions" kind="actions" width="96px">
        {#if kinds.uploads > 0 && may('DELETE /api/storage/uploads')}<Button aria-label="Discard the uploads of {tenant}" onclick={() => confirm.ask(`Discard the uploads of ${tenant}?`, () => http.discardUploads(tenant).then(polled.refresh))}>Discard</Button>{/if}
      </Column>
    {/snippet}
  </DataTable>
  {#if largest.length > 0}
    <Section title="Largest" hint="A file that several of them use is freed with the last one.">
      <DataTable rows={largest} key={(thing) => `${thing.tenant} ${thing.type} ${thing.id}`}>
        {#snippet columns(thing)}
          <Column name="What" kind="header">
            {#if thing.type === 'job' && may('GET /api/jobs/:id')}<a href={jobHref(thing.id)}>Job {shortHash(thing.id)}</a>{:else}{titleOf(thing.type)} {thing.type === 'deployment' || thing.type === 'schedule' ? thing.id : shortHash(thing.id)}{/if}
          </Column>
          <Column name="Tenant">{thing.tenant}</Column>
          <Column name="Size" kind="number">{bytes(thing.bytes)}</Column>
          <Column name="To delete it" width="50%" title={deleteCommand(thing)}><code>{deleteCommand(thing)}</code></Column>
        {/snippet}
      </DataTable>
    </Section>
  {/if}
  {#if may('POST /api/old-jobs/delete')}<DeleteOldJobs tenants={polled.value.map(({ tenant }) => tenant)} ondeleted={polled.refresh} />{/if}
{/if}

<Confirm bind:this={confirm} confirm="Discard">
  <p>Uploads that no job uses then stop counting. No job loses a file.</p>
</Confirm>
