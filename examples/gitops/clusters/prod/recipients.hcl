# The people and jobs that can decrypt the CA keys of prod. Each of its clusters links to this file.
# After you remove one, run "./pipeline prepare prod", and commit the result too.
quorate {
  seal {
    recipients = [
      # Replace this recipient, and keep its comment. No other wave may list it.
      "age1kzakj8fgxdt68tg827klaxutkc7wxjpm8jzskkpfnu8qapndw39shn0amt", # pipeline
    ]
  }
}
