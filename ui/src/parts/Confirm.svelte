<script lang="ts">
  import { flushSync, setContext, type Snippet } from 'svelte';

  import Dialog from './Dialog.svelte';
  import Form from './Form.svelte';

  /** Asks before an action. The dialog closes when `onconfirm` succeeds, and shows the error when it fails. */
  interface Props {
    title?: string;
    /** The label of the confirming button. */
    confirm: string;
    /** The label of the button that closes the dialog. */
    cancel?: string;
    look?: 'solid' | 'danger';
    onconfirm?: () => unknown;
    children: Snippet;
  }
  const { title, confirm, cancel = 'Cancel', look = 'danger', onconfirm, children: body }: Props = $props();
  let dialog: Dialog;
  let isOpen = $state(false);
  let asked = $state.raw<{ title: string; action: () => unknown }>();
  const heading = (): string => asked?.title ?? title ?? '';
  setContext('modal title', heading);

  export function open(): void {
    // A new form has no error from the last time.
    isOpen = false;
    flushSync();
    isOpen = true;
    flushSync();
    dialog.open();
  }
  /** Opens a dialog that the rows of a table share, with the title and the action of one row. */
  export function ask(question: string, action: () => unknown): void {
    asked = { title: question, action };
    open();
  }
</script>

<Dialog bind:this={dialog} title={heading()} onclose={() => (isOpen = dialog?.isOpen() === true)}>
  {#snippet children(close)}
    {#if isOpen}
      <Form submit={confirm} {look} {cancel} oncancel={close} onsubmit={() => Promise.resolve((asked?.action ?? onconfirm)?.()).then(close)}>{@render body()}</Form>
    {/if}
  {/snippet}
</Dialog>
