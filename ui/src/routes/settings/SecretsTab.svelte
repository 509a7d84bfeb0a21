<script lang="ts">
  import type { SecretSummary } from '#contract/api/secrets.ts';

  import { useMay, useSession } from '../../app/context.ts';
  import { usePolled } from '../../app/polled.svelte.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { dateTime } from '../../parts/format.ts';
  import Modal from '../../parts/Modal.svelte';
  import ReadState from '../../parts/ReadState.svelte';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';
  import CreateButton from './CreateButton.svelte';
  import SecretForm from './SecretForm.svelte';

  const { http } = useSession();
  const may = useMay();
  const polled = usePolled(() => http.secrets(), () => [], 10_000);
  let replacing = $state.raw<SecretSummary | null>(null);
  let deleting = $state.raw<SecretSummary | null>(null);
  let confirm: Confirm;

  function askToDelete(secret: SecretSummary): void {
    deleting = secret;
    confirm.open();
  }
  async function remove(): Promise<void> {
    if (deleting) await http.deleteSecret(deleting.name, deleting.tenant, deleting.owner);
    polled.refresh();
  }
</script>

<div class="toolbar">
  <p class="quiet">A job that names a secret gets it as a variable, and runs only on trusted devices. Logs mask its value. Your own secret comes before a shared one of the same name.</p>
  <div class="end">
    <CreateButton label="Create a secret">
      {#snippet children(close)}<SecretForm secret={null} onsaved={() => polled.refresh()} onclose={close} />{/snippet}
    </CreateButton>
  </div>
</div>
<ReadState {polled} what="secrets" />
{#if polled.value?.length}
  <DataTable rows={polled.value} key={(secret) => `${secret.tenant} ${secret.name} ${secret.owner}`}>
    {#snippet columns(secret)}
      <Column name="Name" kind="header" width="24%" class="wrap"><code>{secret.name}</code>{#if !secret.readable}<p class="quiet">This coordinator cannot decrypt it. Replace its value.</p>{/if}</Column>
      <Column name="Tenant">{secret.tenant}</Column>
      <Column name="Owner">{secret.owner}</Column>
      <Column name="Shared" width="80px">{secret.shared ? 'yes' : 'no'}</Column>
      <Column name="Set">{dateTime(secret.updatedAt)}</Column>
      <Column name="Set by">{secret.updatedBy}</Column>
      <Column name="Actions" kind="actions" width="152px">
        {#if may('PUT /api/secrets/:name', secret.owner)}
          <Button aria-label="Replace {secret.name}" onclick={() => (replacing = secret)}>Replace</Button>
          <Button aria-label="Delete {secret.name}" onclick={() => askToDelete(secret)}>Delete</Button>
        {/if}
      </Column>
    {/snippet}
  </DataTable>
{:else if polled.value}
  <p>There is no secret.</p>
{/if}

<Confirm bind:this={confirm} title="Delete {deleting?.name}?" confirm="Delete the secret" onconfirm={remove}>
  <p>Jobs of {deleting?.shared ? `the tenant ${deleting.tenant}` : deleting?.owner} can no longer use it. This cannot be undone.</p>
</Confirm>
{#if replacing}
  {const secret = $derived(replacing)}
  <Modal title="Replace {secret.name}" item=" of {secret.owner} in {secret.tenant}" onclose={() => (replacing = null)}>
    {#snippet children(close)}<SecretForm {secret} onsaved={() => polled.refresh()} onclose={close} />{/snippet}
  </Modal>
{/if}
