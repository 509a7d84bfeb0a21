<script lang="ts">
  import { COUNTING_NOTE, MAX_LARGEST, STORAGE_KINDS } from '#contract/data/storage.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { bytes } from '../../parts/format.ts';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import DeleteOldJobs from './DeleteOldJobs.svelte';
  import FreeSpace from './FreeSpace.svelte';
  import LargestItems from './LargestItems.svelte';

  /** What each tenant stores, and the largest things that it can delete. */
  const { http } = useSession();
  const may = useMay();
  const polled = usePolled(http.tenantStorage, () => [undefined, MAX_LARGEST], 60_000);
  const counting = $derived((polled.value ?? []).flatMap(({ tenant, isCounting }) => (isCounting ? tenant : [])));
  const titleOf = (word: string): string => word.charAt(0).toUpperCase() + word.slice(1);
  let confirm: Confirm;
  let freeSpace = $state<FreeSpace>();

  function ondeleted(): void {
    polled.refresh();
    freeSpace?.refresh();
  }
</script>

<p class="quiet">A tenant at its quota can read and delete, but not upload or start work. An admin sets quotas under Tenants. <a href="/models">Models</a> belong to no tenant, and have their sizes on their own page.</p>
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
  {#if may('GET /api/objects/unused')}<FreeSpace bind:this={freeSpace} />{/if}
  <LargestItems tenants={polled.value} {ondeleted} />
  {#if may('POST /api/old-jobs/delete')}<DeleteOldJobs tenants={polled.value.map(({ tenant }) => tenant)} {ondeleted} />{/if}
{/if}

<Confirm bind:this={confirm} confirm="Discard">
  <p>Uploads that no job uses then stop counting. No job loses a file.</p>
</Confirm>
