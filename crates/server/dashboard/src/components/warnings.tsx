export function Warnings({ messages = [] }: { messages?: string[] }) {
  return (
    <>
      {messages.map((text) => (
        <p key={text} class="notice warn" role="alert">
          <b>Warning:</b> {text}
        </p>
      ))}
    </>
  );
}
