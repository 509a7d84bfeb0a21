<script lang="ts">
  import { type ResourceSummary, usedByOthers } from '#contract/api/job-limits.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import Modal from '../../parts/Modal.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import CreateButton from './CreateButton.svelte';
  import ResourceForm from './ResourceForm.svelte';

  const { http } = useSession();
  const may = useMay();
  const polled = usePolled(http.resources, () => [], 5_000);
  let edited = $state.raw<ResourceSummary | null>(null);
  let confirm: Confirm;
</script>

<div class="toolbar">
  <p class="quiet">Counted resources, such as floating licences, limit the shards of all jobs that name them under “Counted resources”.</p>
  {#if may('PUT /api/resources/:name')}
    <div class="end">
      <CreateButton label="Create a resource">
        {#snippet children(close)}<ResourceForm onsaved={polled.refresh} onclose={close} />{/snippet}
      </CreateButton>
    </div>
  {/if}
</div>
<ReadState {polled} what="resources" />
{#if polled.value?.length}
  <DataTable rows={polled.value} key={({ name }) => name}>
    {#snippet columns(resource)}
      {const { name } = $derived(resource)}
      <Column name="Resource" kind="header">{name}</Column>
      <Column name="In use">{resource.used} of {resource.count}</Column>
      <Column name="Held by" width="50%" class="wrap">
        {#each resource.holders as holder (holder.job)}
          <div><a href="/jobs/{holder.job}">{holder.name}</a> of {holder.submittedBy} in {holder.tenant}: {holder.used}</div>
        {/each}
        {#if usedByOthers(resource) > 0}<div>other tenants: {usedByOthers(resource)}</div>{/if}
      </Column>
      {#if may('PUT /api/resources/:name')}
        <Column name="Actions" kind="actions" width="140px">
          <Button aria-label="Edit {name}" onclick={() => (edited = resource)}>Edit</Button>
          <Button aria-label="Delete {name}" onclick={() => confirm.ask(`Delete ${name}?`, () => http.deleteResource(name).then(polled.refresh))}>Delete</Button>
        </Column>
      {/if}
    {/snippet}
  </DataTable>
{:else if polled.value}
  <p>There is no counted resource.</p>
{/if}

<Confirm bind:this={confirm} confirm="Delete the resource"><p>New jobs and scheduled runs that use it will be refused.</p></Confirm>
{#if edited}
  {const resource = $derived(edited)}
  <Modal title="Edit {resource.name}" onclose={() => (edited = null)}>
    {#snippet children(close)}<ResourceForm {resource} onsaved={polled.refresh} onclose={close} />{/snippet}
  </Modal>
{/if}
