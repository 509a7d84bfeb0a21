<script lang="ts">
  import type { VersionSummary } from '#contract/api/deployments.ts';
  import type { DeploymentAddress } from '#sdk/client/api/deployments.ts';

  import { useMay, useNow, useSession } from '../../app/context.ts';
  import Button from '../../parts/Button.svelte';
  import Confirm from '../../parts/Confirm.svelte';
  import { clock, DASH } from '../../parts/format.ts';
  import Column from '../../parts/table/Column.svelte';
  import DataTable from '../../parts/table/DataTable.svelte';

  const { at, versions, onchange }: { at: DeploymentAddress; versions: readonly VersionSummary[]; onchange: () => void } = $props();
  const now = useNow();
  const { http } = useSession();
  const may = useMay();
  let confirm: Confirm;
</script>

<DataTable rows={versions} key={({ version }) => version}>
  {#snippet columns({ version, state, createdAt, createdBy, reason, copyOf })}
    <Column name="Version" kind="header" width="84px">{version}</Column>
    <Column name="State" width="100px">{state}</Column>
    <Column name="Deployed" width="132px">{clock(createdAt, now.current)}</Column>
    <Column name="By" width="15%">{createdBy}</Column>
    <Column name="Note" class="wrap"><span>{reason ?? (copyOf === undefined ? DASH : `rollback to version ${copyOf}`)}</span></Column>
    <Column name="Actions" kind="actions" width="120px">
      {#if state === 'replaced' && may('POST /api/deployments/:name/rollback')}
        <Button aria-label="Roll back to version {version}" onclick={() => confirm.ask(`Roll back to version ${version}?`, () => http.rollback(at, { version }).then(onchange))}>Roll back</Button>
      {/if}
    </Column>
  {/snippet}
</DataTable>
<Confirm bind:this={confirm} confirm="Roll back" look="solid">
  <p>Its code and settings are deployed as a new version. The entities keep their present state.</p>
</Confirm>
