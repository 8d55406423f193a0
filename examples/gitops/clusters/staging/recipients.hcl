# The people and jobs that can decrypt the CA keys of staging. Each of its clusters links to this file.
# After you remove one, run "./pipeline prepare staging", and commit the result too.
quorate {
  seal {
    recipients = [
      # Replace this recipient, and keep its comment. No other wave may list it.
      "age19h5th03hfx8fzchhwvr0arxpekmyxs67ld28umhve0zdyp5a9ptstqz06t", # pipeline
    ]
  }
}
